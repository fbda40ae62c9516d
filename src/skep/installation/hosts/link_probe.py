"""The script with which a host tries its links to the other nodes, and the reader of its output.

Docker gives each node an endpoint in the ingress network, in a network namespace of its own. From there, the script
connects to a closed port of the other nodes' endpoints. A refusal has crossed the overlay in both directions. So the
probe needs no image and no quorum, and creates nothing. Without an ingress network, it uses the other overlays.
"""

from skep.model.hosts.swarm_links import Channel, SwarmLink

PROBE_LINKS = r"""
ask() { timeout 20 docker "$@" 2>/dev/null; }
overlays() {
    ask network ls --quiet --filter driver=overlay |
        xargs -r timeout 20 docker network inspect --format '{{.Ingress}} {{.Id}}{{range .Peers}} {{.IP}}{{end}}'
}
# Prints the node and the address of each remote endpoint, from the tables in an overlay's namespace.
endpoints() {
    nsenter --net="$1" sh -c 'bridge fdb show; ip -4 neighbour show' |
        awk '$4 == "dst" { node[$1] = $5 } $4 == "lladdr" && $5 in node { print node[$5], $1 }'
}
# Prints lines of CHANNEL PEER NAMESPACE ADDRESS PORT.
targets() {
    own=/proc/self/ns/net spaces=/var/run/docker/netns
    [ -d $spaces ] || spaces=/run/snap.docker/netns
    for manager in $(ask info --format '{{range .Swarm.RemoteManagers}}{{.Addr}} {{end}}' | tr -d '[]'); do
        echo "management ${manager%:*} $own ${manager%:*} ${manager##*:}"
    done
    overlays | sort -r | while read -r is_ingress id peers; do
        for peer in $peers; do echo "gossip $peer $own $peer 7946"; done
        space=$spaces/lb_$(printf %.9s "$id")
        [ "$is_ingress" = false ] || space=$spaces/ingress_sbox
        endpoints $spaces/*-"$(printf %.8s "$id")"* | while read -r peer endpoint; do
            echo "overlay $peer $space $endpoint 1"
        done
        [ "$is_ingress" = false ] || break
    done
}
try='
told=$(timeout 3 nsenter --net="$3" bash -c ": </dev/tcp/\$0/\$1" "$4" "$5" 2>&1) ||
    case $1:$told in overlay:*"Connection refused"*) ;; *) exit 0 ;; esac
echo "$1 $2"
'
targets 2>/dev/null | sort -u | xargs -r -L 1 -P 64 sh -c "$try" try
"""
"""Prints `CHANNEL PEER` for each link that works. The peers are all nodes that the Engine knows, listed or not."""


def read_links(source: str, output: str) -> frozenset[SwarmLink]:
    """Read the output of `PROBE_LINKS` on the host `source`."""
    lines = (line.partition(" ") for line in output.splitlines())
    return frozenset(
        SwarmLink(source, peer, Channel(channel))
        for channel, _, peer in lines
        if channel in tuple(Channel) and peer != source
    )
