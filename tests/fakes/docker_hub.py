"""Docker Hub's refusals, and the words in which Engines pass them on."""

LIMIT = "You have reached your unauthenticated pull rate limit. https://www.docker.com/increase-rate-limit"
"""The message of status 429, with the code TOOMANYREQUESTS."""

DENIAL = "requested access to the resource is denied"
"""The message for a private repository, and for one that does not exist."""

LIMITED = f"toomanyrequests: {LIMIT}"
LIMITED_BY_CONTAINERD = (
    "failed to copy: httpReadSeeker: failed open: unexpected status code "
    f"https://registry-1.docker.io/v2/team/web/manifests/sha256:1: 429 Too Many Requests - Server message: {LIMITED}"
)
DENIED = f"errors:\ndenied: {DENIAL}\nunauthorized: authentication required\n"
PULL_DENIED = (
    f"pull access denied for team/web, repository does not exist or may require 'docker login': denied: {DENIAL}"
)
