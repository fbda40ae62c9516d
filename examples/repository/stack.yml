# The smallest repository for backups and moves: restic's REST protocol, served from a volume on one node.
#
#   BACKUP_NODE=manager-1 skep stack deploy -c examples/repository/stack.yml backups --wait
#
# It publishes no port, so only containers on its network reach it. docs/backups.md has the settings that go with it.
# It does not outlive its node's disk: choose a node that holds no other data.
services:
  rest:
    image: ${RCLONE_IMAGE:-rclone/rclone:1.69}
    command: serve restic --addr :8080 /data
    volumes: [data:/data]
    deploy:
      endpoint_mode: dnsrr          # also works on kernels without IPVS
      placement:
        constraints: ["node.hostname == ${BACKUP_NODE:?name the node that keeps the backups}"]

volumes:
  data:
