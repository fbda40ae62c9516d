# The recipe of skep 0.4.0's manual. Its sets must stay restorable, so never change it.
x-skep:
  backup: {to: offsite, schedule: "0 3 * * *", keep: {daily: 7}, drill: "0 5 * * 0"}
services:
  db:
    image: postgres:17
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD_FILE: /run/secrets/db-password, PGUSER: postgres}
    secrets: [db-password]
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 5s, start_period: 5m}
    x-skep:
      dump_of: data
      dump: PGPASSWORD=$$(cat $$POSTGRES_PASSWORD_FILE) pg_dump -h $$SKEP_HOST -Fc shop
      load: |
        export PGHOST=$$SKEP_HOST PGPASSWORD="$$(cat $$POSTGRES_PASSWORD_FILE)"
        dropdb --force shop && pg_restore -d postgres --create --exit-on-error
      verify: |
        export PGHOST=$$SKEP_HOST PGPASSWORD="$$(cat $$POSTGRES_PASSWORD_FILE)"
        [ "$$(psql -d shop -tAc 'select 1 from orders limit 1')" = 1 ]
secrets:
  db-password: {file: db-password}
volumes:
  data:
