"""Instance plugin `vagrant`: a machine is a Vagrant machine.

Each machine has a folder with its Vagrantfile, its tags and its Init script. The folder is the only record: it is
written before `vagrant up`, and removed after `vagrant destroy`. A marker file in it names the operation in
progress, so that the next process can clean up after a crash.

Start with `instances.py`, the plugin. `layout.py` reads and writes the folders, and `process.py` runs Vagrant.
"""
