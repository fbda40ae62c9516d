"""The room on the nodes: disks, unused images, and kills for lack of memory. Start at `disks.py`."""
