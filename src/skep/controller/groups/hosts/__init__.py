"""Groups of hosts that people own: their checks, their stored membership, and their way into and out of a Swarm."""
