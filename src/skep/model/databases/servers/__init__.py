"""The database servers for which skep has its own dumps: one module for each value of `x-skep.database`.

Read `record.py` first. Each other module fills in one `DatabaseServer`, with the facts of its official image and the
shell scripts of its *recipes*. All fields are required, so a new server never inherits another's folder or advice.

`model/databases/databases.py` lists the records, and `planner/stack_backups/recipes.py` puts their scripts together.
"""
