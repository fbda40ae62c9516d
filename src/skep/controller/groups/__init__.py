"""Groups of machines that plugins create, and in `hosts/` groups of hosts that people own."""
