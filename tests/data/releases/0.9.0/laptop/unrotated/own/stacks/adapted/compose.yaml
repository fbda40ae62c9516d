x-skep: {compose: true}
services:
  web:
    build: ../../../adapted
    image: adapted
    hostname: web
    ports: ["80:8080", "2222:22"]
    security_opt: [no-new-privileges, seccomp=unconfined, apparmor=unconfined, "label=type:web_t"]
    volumes: [/etc/timezone:/etc/timezone:ro]
    x-skep: {domain: adapted.example.org, port: 8080}
  worker:
    image: adapted
  cache:
    image: redis:8
    ports: ["6379:6379"]
    healthcheck: {test: redis-cli -h cache ping}
