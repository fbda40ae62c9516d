# The stack of bench.backup.
x-skep:
  backup: {to: bench, while: running, schedule: false, drill: false}

services:
  db:
    image: skep/postgres-official:1
    environment: {POSTGRES_PASSWORD: benchmark, PGUSER: postgres}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 5s, start_period: 3m}
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role==worker]}}
    x-skep: {database: postgres}

  web:
    image: skep/web:1
    volumes: [uploads:/uploads]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role==worker]}}

volumes:
  data:
  uploads:
