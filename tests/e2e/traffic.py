"""A client of a service in Swarm mode, run inside the network of its machines: 20 requests a second, for as long as its
input is open. A request is lost when no published address of the service answers it.

    python traffic.py FOLDER SERVICE    FOLDER holds the folders of the machines, with their engines' sockets
"""

import http.client
import json
import sys
import threading
import time
from collections import Counter
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2]))

from tests.e2e.machine import ask

PER_SECOND = 20
ANSWER_S = 2.0
LOOK_S = 0.2
BEGIN_S = 300.0


class Client:
    """Knows the addresses as the Swarm tells them, and asks one after the other."""

    def __init__(self, machines: Path, service: str) -> None:
        self._machines, self._filters = machines, {"service": [service], "desired-state": ["running"]}
        self._addresses: list[tuple[str, int]] = []
        self._ports: dict[str, list[int]] = {}
        self.sent, self.turned, self.lost = 0, 0, list[str]()
        self.over = threading.Event()

    def look(self) -> None:
        """Keep the addresses up to date."""
        while not self.over.wait(LOOK_S):
            for socket in sorted(self._machines.glob("*/e.sock")):
                tasks, nodes = ask(socket, "/tasks", self._filters), ask(socket, "/nodes")
                if tasks is not None and nodes is not None:
                    hosts = {node["ID"]: _host(node) for node in nodes}
                    self._addresses = [a for task in tasks for a in self._addresses_of(task, hosts)]
                    break

    def _addresses_of(self, task: dict, hosts: dict[str, str]) -> list[tuple[str, int]]:  # type: ignore[type-arg]
        """After an election, the Swarm no longer tells the ports of the tasks that run on. Their engines do."""
        if task["Status"]["State"] != "running" or task.get("NodeID") not in hosts:
            return []
        told = [port["PublishedPort"] for port in (task["Status"].get("PortStatus") or {}).get("Ports") or []]
        self._ports[task["ID"]] = told or self._ports.get(task["ID"]) or self._bound_ports(task["ID"])
        return [(hosts[task["NodeID"]], port) for port in self._ports[task["ID"]]]

    def _bound_ports(self, task_id: str) -> list[int]:
        filters = {"label": [f"com.docker.swarm.task.id={task_id}"]}
        found = (ask(socket, "/containers/json", filters) or [] for socket in self._machines.glob("*/e.sock"))
        ports = (port for containers in found for one in containers for port in one["Ports"])
        return [port["PublicPort"] for port in ports if port.get("IP") == "0.0.0.0"]

    def send(self) -> None:
        """Ask, and go on to the next address where one does not answer."""
        addresses, fault = list(self._addresses), "no address"
        self.sent += 1
        first = self.sent % max(1, len(addresses))
        for host, port in addresses[first:] + addresses[:first]:
            if not (fault := _fault_of(host, port)):
                return
            self.turned += 1
        self.lost.append(fault)


def _host(node: dict) -> str:  # type: ignore[type-arg]
    """The leader does not know its own address but as a manager, and of a node that just joined nobody knows it."""
    known = node.get("ManagerStatus") or node["Status"]
    return str(known.get("Addr", "")).partition(":")[0]


def _fault_of(host: str, port: int) -> str:
    """Empty if it answers. A timeout points to a starved host, a refusal to a task that is gone."""
    connection = http.client.HTTPConnection(host, port, timeout=ANSWER_S)
    try:
        connection.request("GET", "/")
        status = connection.getresponse().status
        return "" if status == http.client.OK else f"status {status}"
    except (OSError, http.client.HTTPException) as error:
        return type(error).__name__
    finally:
        connection.close()


def main() -> None:
    """Until the input ends; then tell how it went, and why requests were lost."""
    client = Client(Path(sys.argv[1]), sys.argv[2])
    threading.Thread(target=client.look, daemon=True).start()
    threading.Thread(target=lambda: (sys.stdin.read(), client.over.set()), daemon=True).start()
    until_s = time.monotonic() + BEGIN_S
    while not client._addresses:
        if time.monotonic() > until_s:
            sys.exit(f"{sys.argv[2]} has no address")
        time.sleep(LOOK_S)
    print("begun", flush=True)
    while not client.over.is_set():
        threading.Thread(target=client.send, daemon=True).start()
        time.sleep(1 / PER_SECOND)
    time.sleep(ANSWER_S)
    print(json.dumps({"sent": client.sent, "turned": client.turned, "lost": len(client.lost), **Counter(client.lost)}))


if __name__ == "__main__":
    main()
