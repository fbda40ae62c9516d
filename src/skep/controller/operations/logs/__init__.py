"""Streams the output of workloads: reads the log of each container, and merges them into one resumable stream.

A *position* is a place in one container's log. A *cursor* holds the positions of all containers of a stream. It
goes to the client with each batch, so a client resumes at the same lines, and the server keeps no state for it.
The *backlog* is the output that existed when the stream started.

Read `stream.py` first. It merges one reader (`reader.py`) for each container, and each of those opens its log
through `connections.py`. `cursor.py` defines positions.

A request with a start time or a text *reaches back*. `history.py` then finds its gaps and releases, and asks the hosts
of an installation for the lines that they keep (`keepers.py`). `kept.py` serves each host as one more reader.

`run_logs.py` opens the output of a job's run. `previous.py` saves a Swarm service's output before skep stops it,
which `recorder.py` reads and `packed.py` compresses. `saved.py` serves it as one more reader of a stream.
"""
