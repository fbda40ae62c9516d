"""Reads what is really there on the nodes of a Swarm, with jobs that need no login.

probe: a temporary Swarm job or service that runs a script on some nodes. Its log is each node's report.
session: the time in which one caller may create probes in a Swarm. A Swarm has one session at a time.
mark: a key in the store which says that a cluster may have probes.

Read `facts.py` first: plans, checkups, backups and maintenance ask there. It opens a session of `session.py`,
which creates the probes. `readings.py` follows each probe and reads its logs.
The scripts and their parsers are in `planner/doctor/`.
`database_images.py` needs no probe: it asks the nodes' engines for the versions of databases.

`probes.py` stores the mark before the first probe is created, and deletes it after the last is removed. So the next
leader cleans up after a crash. A node that does not report is no error: its result is a `NoReport` with the reason.
"""
