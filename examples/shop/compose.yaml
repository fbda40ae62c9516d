# A small stack for the quickstart's Swarm: a web server with a config, and a client that starts once it is healthy.
#
#   skep stack deploy -c examples/shop/compose.yaml shop --wait
#   skep stack logs shop --follow
#
# On hosts that lack the quickstart's image, set SHOP_IMAGE=busybox:1.37.
# Edit index.html and deploy again: skep rolls out the new config, and restarts only `web`.
name: shop

services:
  web:
    image: ${SHOP_IMAGE:-skep/web:1}
    entrypoint: httpd -f -p 8080 -h /www
    init: true
    configs:
      - {source: page, target: /www/index.html}
    ports:
      - {target: 8080, mode: host}  # each replica gets a free port on its node
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1:8080/
      interval: 2s
    deploy:
      replicas: ${WEB_REPLICAS:-2}
      # Only for kernels without IPVS; omit it in your own files. Each release changes the service's addresses,
      # and a client that keeps them, such as nginx, fails until it restarts.
      endpoint_mode: dnsrr

  visitor:
    image: ${SHOP_IMAGE:-skep/web:1}
    entrypoint: sh -c 'while true; do wget -q -O - http://web:8080/; sleep 5; done'
    init: true
    depends_on:
      web: {condition: service_healthy}
    deploy:
      endpoint_mode: dnsrr

configs:
  page:
    file: ./index.html
