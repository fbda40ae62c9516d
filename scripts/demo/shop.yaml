# A stack for screenshots. Every image is the example image under another name.
x-service: &service
  init: true
  entrypoint:
    - sh
    - -c
    - |
      echo "listening on :8080"
      while true; do
        echo "GET /products/$$((RANDOM % 900)) 200 $$((RANDOM % 40 + 2))ms"
        [ $$((RANDOM % 8)) = 0 ] && echo "WARN slow query: $$((RANDOM % 700 + 300))ms" >&2
        sleep $$((RANDOM % 6 + 3))
      done
x-deploy: &deploy
  endpoint_mode: dnsrr
  update_config: {parallelism: 2, monitor: 1s}
  resources: {reservations: {cpus: "0.15", memory: 1G}}

services:
  frontend: {<<: *service, image: "shop/frontend:5.1", deploy: {<<: *deploy, replicas: 3}}
  api: {<<: *service, image: "shop/api:2.4", deploy: {<<: *deploy, replicas: 4}}
  db:
    <<: *service
    image: shop/db:16
    volumes: ["data:/data"]
    deploy: {<<: *deploy, placement: {constraints: [node.role == manager]}}

volumes:
  data:
