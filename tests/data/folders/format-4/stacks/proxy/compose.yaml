# Traefik answers on ports 80 and 443 of one manager, with certificates from Let's Encrypt.
# `skep stack ps proxy` shows that host: point your DNS names at its public address.
# The proxy stays there with its volume, and is down while that host reboots.
#
# To publish a service of another stack:
#
#   services:
#     web:
#       networks: [default, proxy]
#       deploy:
#         labels:
#           traefik.enable: "true"
#           traefik.http.routers.shop.rule: Host(`shop.example.org`)
#           traefik.http.services.shop.loadbalancer.server.port: "8080"
#       x-skep:
#         url: https://shop.example.org/
#   networks:
#     proxy:
#       external: true

services:
  traefik:
    image: traefik:v3.7  # Docker Engine 29 needs 3.6.1 or later
    command:
      - --entryPoints.web.address=:80
      - --entryPoints.web.http.redirections.entryPoint.to=websecure
      - --entryPoints.websecure.address=:443
      - --entryPoints.websecure.asDefault=true
      - --entryPoints.websecure.http.tls.certResolver=letsencrypt
      - "--certificatesResolvers.letsencrypt.acme.email=ops@example.org"
      - --certificatesResolvers.letsencrypt.acme.storage=/certificates/acme.json
      - --certificatesResolvers.letsencrypt.acme.httpChallenge.entryPoint=web
      - --certificatesResolvers.letsencrypt.acme.keyType=EC256
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.network=proxy
      - --providers.swarm.refreshSeconds=1  # with the default of 15, releases lose requests
      - --global.checkNewVersion=false
    ports:  # in host mode, applications see their clients' addresses
      - {target: 80, published: 80, mode: host}
      - {target: 443, published: 443, mode: host}
    networks: [proxy]
    volumes:
      - certificates:/certificates
      - /var/run/docker.sock:/var/run/docker.sock:ro  # to read the labels; it also gives control of the Swarm
    deploy:
      endpoint_mode: dnsrr
      placement:
        constraints: [node.role==manager]

networks:
  proxy:
    name: proxy

volumes:
  certificates:
