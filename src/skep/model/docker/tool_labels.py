"""The labels that proxies and other tools act on. A copy of a service must not have them."""

from skep.model.json import JsonObject

_PROXIES = ("traefik.", "caddy", "com.df.", "easyhaproxy.", "haproxy.", "nginx", "bunkerweb.", "tsdproxy.")
_MANAGERS = ("skep.", "swarm.", "com.docker.", "ofelia.", "docker-volume-backup.", "shepherd.", "gantry.")


def is_for_tool(label: str) -> bool:
    """Whether a proxy sends traffic to a service by this label, or a tool starts, updates or prunes it."""
    return label.lower().startswith(_PROXIES + _MANAGERS)


def inert_labels(labels: JsonObject) -> JsonObject:
    """The labels without those for tools."""
    return {label: value for label, value in labels.items() if not is_for_tool(label)}
