"""Instance plugin `docker`: a machine is a container that runs its own Docker Engine."""
