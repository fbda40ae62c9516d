# The stack of bench.rebuild.
x-skep:
  backup: {to: offsite, while: running, schedule: false, drill: false}

services:
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: benchmark, PGPASSWORD: benchmark, PGUSER: postgres}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, retries: 15, start_period: 3m}
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname==host2]}}
    x-skep:
      dump_of: data
      dump: pg_dump -h $$SKEP_HOST -Fc -Z0
      load: pg_restore -h $$SKEP_HOST -d postgres --clean --if-exists --exit-on-error
      verify: psql -h $$SKEP_HOST -tAc 'SELECT 1 FROM orders LIMIT 1' | grep -q 1

  web:
    image: skep/web:1
    volumes: [uploads:/uploads]
    depends_on:
      db: {condition: service_healthy}
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname==host3]}}

volumes:
  data:
  uploads:
