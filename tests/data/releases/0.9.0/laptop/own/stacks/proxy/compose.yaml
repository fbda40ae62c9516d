# Traefik answers on ports 80 and 443 of every manager. Each gets its own certificates from Let's Encrypt.
# Point your DNS names at one manager, or at an address that moves to a working one.
#
# To publish a service of another stack:
#
#   services:
#     web:
#       x-skep: {domain: shop.example.org, port: 8080}

services:
  traefik:
    image: traefik:v3.7
    command:
      - --entryPoints.web.address=:80
      - --entryPoints.web.http.redirections.entryPoint.to=websecure
      - --entryPoints.web.http.redirections.entryPoint.priority=1000000
      - --entryPoints.web.allowACMEByPass=true
      - --entryPoints.web.transport.lifeCycle.requestAcceptGraceTimeout=5s
      - --entryPoints.websecure.address=:443
      - --entryPoints.websecure.asDefault=true
      - --entryPoints.websecure.http.tls.certResolver=letsencrypt
      - --entryPoints.websecure.transport.respondingTimeouts.readTimeout=1h  # the longest upload; the default is 60s
      - --entryPoints.websecure.transport.lifeCycle.requestAcceptGraceTimeout=5s
      - --entryPoints.challenges.address=:8081
      - "--certificatesResolvers.letsencrypt.acme.email=ops@example.org"
      - --certificatesResolvers.letsencrypt.acme.storage=/certificates/acme.json
      - --certificatesResolvers.letsencrypt.acme.httpChallenge.entryPoint=challenges
      - --certificatesResolvers.letsencrypt.acme.httpChallenge.delay=5s  # until the other proxies know a new one
      - --certificatesResolvers.letsencrypt.acme.keyType=EC256
      - --serversTransport.forwardingTimeouts.dialTimeout=1s  # then a retry leaves a dead host's replica
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.network=proxy
      - --providers.swarm.refreshSeconds=1  # with the default of 15, releases lose requests
      - --providers.providersThrottleDuration=100ms  # with the default of 2s, sticky visitors do too
      - --providers.file.directory=/dynamic
      - --entryPoints.websecure.http.middlewares=skep-https@file
      - --entryPoints.websecure.http.encodeQuerySemicolons=true  # or `;` in a query arrives as `&`
      - --serversTransport.forwardingTimeouts.idleConnTimeout=1s  # or a POST can meet a closing connection
      - --ping.manualRouting=true
      - --global.checkNewVersion=false
      # `skep stack logs` shows the requests that fail. No path is logged, because its query may hold a token
      - --accessLog.format=json
      - --accessLog.filters.statusCodes=500-599
      - --accessLog.fields.defaultMode=drop
      - --accessLog.fields.names.DownstreamStatus=keep
      - --accessLog.fields.names.RequestMethod=keep
      - --accessLog.fields.names.RequestHost=keep
      - --accessLog.fields.names.ClientHost=keep
      - --accessLog.fields.names.Duration=keep
      - --accessLog.fields.names.RouterName=keep
      # skep reads each domain's requests and failures here, from inside the container
      - --entryPoints.metrics.address=127.0.0.1:8082
      - --metrics.prometheus.entryPoint=metrics
      - --metrics.prometheus.addRoutersLabels=true
    stop_grace_period: 15s
    ports:  # in host mode, applications see their visitors' IPv4 addresses
      - {target: 80, published: 80, mode: host}
      - {target: 443, published: 443, mode: host}
    networks: [proxy, proxy-sandboxes]
    dns_opt: ["ndots:1"]  # a waiting request never goes to a namesake outside the Swarm
    dns_search: ["."]  # nor does a login's request
    configs:
      - {source: skep-transports, target: /dynamic/skep.yaml}
    volumes:
      - certificates:/certificates
      - /var/run/docker.sock:/var/run/docker.sock:ro  # to read the labels; it also gives control of the Swarm
    logging:
      driver: json-file
      options: {max-size: 10m, max-file: "3"}
    deploy:
      mode: global
      endpoint_mode: dnsrr
      placement:
        constraints: [node.role==manager]
      update_config: {parallelism: 1, delay: 10s}
      labels:  # Let's Encrypt may reach any proxy, which asks all in turn until one knows the challenge
        traefik.enable: "true"
        traefik.http.routers.challenges.entryPoints: web
        traefik.http.routers.challenges.rule: PathPrefix(`/.well-known/acme-challenge/`)
        traefik.http.routers.challenges.middlewares: next-proxy
        traefik.http.middlewares.next-proxy.retry.attempts: "30"
        traefik.http.middlewares.next-proxy.retry.status: "404"
        traefik.http.services.challenges.loadbalancer.server.port: "8081"
        # A stopping proxy serves for 5s more, and answers 503 here, so that a balancer can leave it in time
        traefik.http.routers.proxy-ready.entryPoints: web
        traefik.http.routers.proxy-ready.rule: Path(`/.proxy-ready`)
        traefik.http.routers.proxy-ready.priority: "1000001"  # above the redirection
        traefik.http.routers.proxy-ready.service: ping@internal
        # A domain without a replica answers 503, because 404 tells crawlers and webhooks to give up
        traefik.http.routers.no-replica.entryPoints: "websecure"
        traefik.http.routers.no-replica.rule: "PathPrefix(`/`)"
        traefik.http.routers.no-replica.priority: "-1000"
        traefik.http.routers.no-replica.service: "challenges"
        traefik.http.routers.no-replica.middlewares: "no-replica-headers,no-replica-status"
        traefik.http.middlewares.no-replica-headers.headers.customResponseHeaders.Retry-After: "30"
        traefik.http.middlewares.no-replica-headers.headers.customResponseHeaders.Cache-Control: "no-store"
        traefik.http.middlewares.no-replica-status.ipAllowList.sourceRange: "255.255.255.255/32"
        traefik.http.middlewares.no-replica-status.ipAllowList.rejectStatusCode: "503"

networks:
  proxy:
    name: proxy
  proxy-sandboxes:  # staging and previews get their visitors here, and have no way out
    name: proxy-sandboxes
    internal: true

volumes:
  certificates:  # each manager has its own, and a new one orders new certificates
    x-skep: {disposable: true}

configs:
  skep-transports:
    content: |
      http:
        serversTransports:
          skep-hold:  # for requests that wait during a release
            maxIdleConnsPerHost: -1
            forwardingTimeouts:
              dialTimeout: 1s
          skep-hold-tls:  # the same, with `scheme: https`
            insecureSkipVerify: true
            maxIdleConnsPerHost: -1
            forwardingTimeouts:
              dialTimeout: 1s
          skep-tls:  # for `scheme: https`; no certificate names a container's address
            insecureSkipVerify: true
            forwardingTimeouts:
              dialTimeout: 1s
              idleConnTimeout: 1s
        middlewares:
          skep-https:  # a WebSocket would get `wss`, which some frameworks refuse
            headers:
              customRequestHeaders:
                X-Forwarded-Proto: https
