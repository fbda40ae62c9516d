"""Read `skep workload describe NAME -o json` from standard input and get every endpoint in it once over HTTP.

Prints how many respond. Exits 1 if any endpoint times out, or if there are no endpoints.
"""

import http.client
import json
import sys
import time
import urllib.request

DEADLINE_S = 15.0  # a container that runs listens within a second; the rest is for a busy machine
TRY_S = 2.0


def answers(url: str, deadline_s: float) -> bool:
    """Whether a GET gives 200 before the deadline on the monotonic clock."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    while True:
        try:
            with opener.open(url, timeout=TRY_S) as response:
                return bool(response.status == http.client.OK)
        except (OSError, http.client.HTTPException):
            if time.monotonic() > deadline_s:
                return False
            time.sleep(0.2)


def main() -> int:
    """Check all endpoints within one shared deadline."""
    view = json.load(sys.stdin)
    urls = [endpoint if "://" in endpoint else f"http://{endpoint}" for endpoint in view["endpoints"]]
    deadline_s = time.monotonic() + DEADLINE_S
    silent = [url for url in urls if not answers(url, deadline_s)]
    print(f"{len(urls) - len(silent)} of {len(urls)} endpoints of {view['name']} answer HTTP: {' '.join(urls)}")
    if silent:
        print(f"No answer from {' '.join(silent)}.", file=sys.stderr)
    return 1 if silent or not urls else 0


if __name__ == "__main__":
    sys.exit(main())
