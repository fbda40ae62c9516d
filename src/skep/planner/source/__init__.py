"""Decides what the commits of the source do to the stacks. `controller/source/` polls git and deploys.

source: the branch in git from which an installation deploys its stacks.
sync: the stored state of one stack on its way to a commit's version, such as pending, deploying or failed.
mark: identifies the content of a stack in a commit. A stack whose mark is unchanged is not deployed again.
heir: a new stack that may be the renamed successor of one that the commit removes.

Read `commits.py` first. It turns a commit into a sync for each stack. `progress.py` orders the deploys and
follows them to their end, and `reports.py` words the state, problems and events.

A bad commit can remove little. If it would remove more than half of the stacks, it is held and changes
nothing. `swaps.py` blocks the stacks of a commit that would put an empty volume in place of one with data.
A removed stack serves until its heirs have succeeded. A change by hand stays until a commit changes
that stack.
"""
