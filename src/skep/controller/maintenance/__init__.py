"""Patches and reboots the hosts of a Swarm, one at a time. `planner/maintenance/` makes the decisions.

round: one pass of `skep maintain` over the hosts. For each node, it drains it, runs a command, reboots it,
    activates it and tests it. A round is *open* while it runs, or has stopped and waits for a user.
act: a change outside the store, such as a drain or a reboot. Each can be repeated.
hold: the reason why a scheduled job or backup waits for a round.

`rounds.py` takes the requests, and stores a round through `records.py`. Read `driver.py` first: it gets the
facts from `observation.py`, asks the planner, and stores the next state or performs an act. `blocks.py` answers
the schedules of jobs and backups, and `problems.py` reports to the overview.

A round's state is in the store, so a new leader continues it, also if the old one ran on the host that
reboots. Each act follows a write of the round. That write fails on a server that no longer leads.
"""
