"""Tells the receivers in the settings about problems, deploys and runs. `planner/alerts/` decides what to tell.

receiver: a URL from a table `[notify.NAME]`. It gets either messages or heartbeats.
outbox: the stored state of one receiver: the problems that it watches, queued results, and at most one message.
courier: the worker that keeps one receiver's outbox, and sends its messages.
heartbeat: a request every minute, so that an outside service notices when skep falls silent.

Read `alerts.py` first: it starts a courier of `courier.py` for each receiver. Problems come from the overview, and
`results.py` finds the results of deploys and runs in the event log. `server_health.py` withholds heartbeats while
the leader cannot do its work. The package `notify/` does the sending.

A message is stored before it is sent, and deleted once it is accepted. So a crash can repeat it, but not lose it.
While the store fails, messages are sent from memory.
"""
