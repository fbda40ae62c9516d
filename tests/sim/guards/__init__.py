"""The table of guards by roads. Read `table.py` first.

A *guard* is a check whose absence can lose data. A *road* is a command or request that replaces, moves or drops data.
A *cell* is one guard on one road, under a written or an implied backup policy.

`roads.py` has the columns. `risks.py` and `transfers.py` have the rows, each as one function for all roads.
`site.py` is the site on which they run, and `test_table.py` runs each cell on a fork of it.
"""
