"""Instance plugin `vagrant`: a machine is a Vagrant machine."""
