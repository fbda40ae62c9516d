"""Reads an installation's folder from a git repository, so that the servers can deploy its stacks.

source: the branch that an installation follows.
marker: the file in the folder that has the installation's name, ID and public key.

Read `git_source.py` first. It implements `ports.Source`, and fetches the newest commit into a bare, shallow copy.
`git_program.py` runs `git`, with the login from `login.py`. `tree.py` shows the commit as files, and `commits.py`
checks the marker and reads the stacks. `skep install` shares `age_key.py`, which decrypts secrets, and `setup.py`,
which hashes the machines and settings.

There is no checkout, so no link, hook or filter of a commit acts on the server. git runs with limits on time and
size. After an error of git, a read starts again with a new copy, so damage never counts as a commit's fault.
"""
