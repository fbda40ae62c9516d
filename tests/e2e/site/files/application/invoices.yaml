# The story adds this service, for all that is no default: a router by hand, and a volume with its own backup policy.
services:
  invoices:
    image: example/shop:1
    networks: [default, proxy]
    volumes: [invoices:/uploads]
    ports: [{target: 8080, published: 8080, mode: host}]
    healthcheck: {test: "wget -q -O /dev/null http://127.0.0.1:8080/", interval: 15s, start_period: 3m, start_interval: 1s}
    deploy:
      endpoint_mode: dnsrr
      labels:
        traefik.enable: "true"
        traefik.http.routers.invoices.rule: Host(`shop.example.test`) && PathPrefix(`/cgi-bin/invoices`)
        traefik.http.services.invoices.loadbalancer.server.port: "8080"

networks:
  proxy: {external: true}
volumes:
  invoices: {x-skep: {backup: {while: running}}}
