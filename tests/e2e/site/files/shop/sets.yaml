# These keys are added to compose.yaml. Each service tells a witness outside how much data it finds as it starts.
x-skep:
  backup: {to: offsite, schedule: "${NIGHTLY}", keep: {daily: 7}, drill: "${NIGHTLY}"}

services:
  web:
    command: sh -c 'witness web sql "SELECT id FROM orders" && exec serve'
    environment: {WITNESS: "${WITNESS}"}

  uploads:
    command: sh -c 'witness uploads ls /uploads && exec serve'
    environment: {WITNESS: "${WITNESS}"}

  migrate:  # it depends on nothing, so only skep keeps it from an empty database
    image: example/shop:1
    command: witness migrate sql "SELECT id FROM orders"
    environment: {WITNESS: "${WITNESS}"}
    secrets: [password]
    deploy: {mode: replicated-job, endpoint_mode: dnsrr, restart_policy: {condition: none}}

  db:
    x-skep:
      dump_of: data
      dump: PGPASSWORD=$$(cat /run/secrets/password) pg_dump -h $$SKEP_HOST -U postgres -Fc shop
      load: >-
        PGPASSWORD=$$(cat /run/secrets/password)
        pg_restore -h $$SKEP_HOST -U postgres -d shop --clean --if-exists --exit-on-error
      verify: >-
        PGPASSWORD=$$(cat /run/secrets/password)
        psql -h $$SKEP_HOST -U postgres -tAc 'SELECT 1 FROM orders LIMIT 1' shop | grep -q 1

volumes:
  data:
  uploads: {x-skep: {backup: {while: running}}}
