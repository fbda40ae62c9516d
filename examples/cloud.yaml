# A Swarm of three managers and two workers on DigitalOcean, with a web server on each node.
#
# docs/plugins/clouds.md creates its private network and firewall. Fill in the two values in capitals, then:
#
#   skep apply -f examples/cloud.yaml --wait --timeout 20m
#
# The droplets cost money until you run `skep delete -f examples/cloud.yaml`.

- ID: managers
  Properties:
    # Names, not addresses: the cloud chooses the addresses.
    Allocation: {LogicalIDs: [manager-1, manager-2, manager-3]}
    Instance: &droplet
      Plugin: instance-cloud
      Properties:
        Provider: digitalocean
        Size: s-1vcpu-2gb
        Image: debian-13-x64
        Location: fra1
        AuthorizedKey: YOUR-SSH-PUBLIC-KEY
        Options:
          ex_create_attr:
            vpc_uuid: YOUR-VPC-ID
            tags: [swarm]           # puts the droplet behind the firewall
    Flavor:
      Plugin: flavor-combo
      Properties:
        # The image has no Docker. Install it with log rotation, and retry while the first boot keeps apt busy.
        - &docker
          Plugin: flavor-vanilla
          Properties:
            Init:
              - |
                mkdir -p /etc/docker
                [ -e /etc/docker/daemon.json ] ||
                  echo '{"log-opts": {"max-size": "10m", "max-file": "3"}}' > /etc/docker/daemon.json
                export DEBIAN_FRONTEND=noninteractive
                for attempt in 1 2 3 4 5 6; do
                  apt-get update && apt-get install -y --no-upgrade docker.io docker-cli && break
                  sleep 20
                done
        # A droplet has three addresses. The Swarm uses the one in the private network.
        - Plugin: flavor-swarm
          Properties: {Type: manager, Advertise: 10.200.0.0/20}

- ID: workers
  Properties:
    Allocation: {Size: 2}
    Instance: *droplet
    Flavor:
      Plugin: flavor-combo
      Properties:
        - *docker
        - Plugin: flavor-swarm
          Properties: {Type: worker, Advertise: 10.200.0.0/20}

- Name: web
  Image: busybox:1.37
  Mode: global
  Command: [sh, -c, 'trap exit TERM; echo "hello from $NODE" > /tmp/index.html; httpd -f -v -p 8080 -h /tmp & wait']
  Env: {NODE: "{{.Node.Hostname}}"}
  Ports: [{Target: 8080, Published: 80, Mode: host}]
