"""Keeps the overview up to date: all clusters, nodes, services and replicas, and their problems.

A *problem* is something that is wrong, with its cause and who acts next. A *watcher* is a client that follows the
overview, such as `skep top` or the web page. Problems are tracked all the time, since events and alerts depend on
them. The costly readings of CPU and memory happen only while somebody watches.

Read `monitor.py` first. It connects the parts, in this order:

1. `readers.py` reads each cluster in the background, and `unmanaged.py` lists the stacks that skep does not manage.
2. `nodes.py` summarises nodes. `objects.py` summarises each changed object, with `replicas.py`, `releases.py` and
   `uses.py`. `planner/explain/problems.py` traces their symptoms to causes.
3. `feed.py` publishes the changes under a new version, and `problem_events.py` chooses those for the event log.
"""
