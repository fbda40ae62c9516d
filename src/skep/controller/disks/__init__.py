"""Measures the disks of nodes, and removes their unused images and build cache. `planner/disks/` decides.

site: a place with a disk and images, which is a Swarm's node or a plain Engine.
reading: one measurement of a site's disks, or the reason why there is none.
sweep: one pass over a site's images, which keeps or removes each.
need: a reason to keep an image, such as a container, a spec or a revision that names it.

Read `disks.py` first. It cleans on request, measures periodically, and cleans a nearly full node by itself if the
setting `clean_images` says so. `gauge.py` measures, `sweeps.py` removes, and `needs.py` lists the images of
stored objects. `room.py` makes room before a build or its copy, whatever that setting says.

An image goes only if nothing needs it and a registry has the same build, so it can be pulled again. The needs are
read again right before each removal, and an unreadable spec stops the cleaning.
"""
