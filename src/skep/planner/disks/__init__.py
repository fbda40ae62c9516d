"""Decides which images leave a node, and when its disk is a problem. `controller/disks/` measures and removes.

A *reading* is one measurement of a node's disks, and a *level* says in percent how full one is. To *clean* a
node is to remove its unused images.

`levels.py` follows the readings, and decides when a cleaning starts and ends. `images.py` decides for each
image. An image goes only if no container, service or revision needs it, and a registry has confirmed that it
has the same build. So whatever is removed can be pulled again.

`room.py` decides whether a build or its copy fits, and `builds.py` which builds a nearly full disk can spare.
`memory_kills.py` follows the count of kills for memory that comes with a reading.
"""
