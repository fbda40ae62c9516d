"""Service specs for the tests of holds."""

from skep.model.domains.proxy_settings import FILES_FLAG, OWN_NAMES_OPTION, QUICK_RELOAD_FLAG, TRANSPORTS_FILE
from skep.model.domains.routers import router_labels
from skep.model.stack import ServiceOptions

SHOP = ServiceOptions(domains=("shop.test",), port=8080)

CONTAINER = {
    "Args": [FILES_FLAG, QUICK_RELOAD_FLAG],
    "DNSConfig": {"Options": [OWN_NAMES_OPTION]},
    "Configs": [{"ConfigName": "transports", "File": {"Name": TRANSPORTS_FILE}}],
}


def proxy(**container):
    return {
        "Name": "proxy_traefik",
        "EndpointSpec": {"Ports": [{"PublishedPort": 443}]},
        "TaskTemplate": {"ContainerSpec": CONTAINER | container},
    }


def service(options=SHOP, name="shop_web", labels=(), replicas=1, **fields):
    return {
        "Name": name,
        "Labels": {**router_labels(name, options), **dict(labels)},
        "Mode": {"Replicated": {"Replicas": replicas}},
        **fields,
    }
