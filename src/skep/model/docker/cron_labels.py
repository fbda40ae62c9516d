"""The service labels of swarm-cronjob."""

PREFIX = "swarm.cronjob."
ENABLE = f"{PREFIX}enable"

# The values that Go's ParseBool accepts.
TRUE = ("1", "t", "T", "true", "True", "TRUE")
FALSE = ("0", "f", "F", "false", "False", "FALSE")
