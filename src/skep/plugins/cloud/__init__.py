"""Instance plugin `cloud`: virtual machines through libcloud."""
