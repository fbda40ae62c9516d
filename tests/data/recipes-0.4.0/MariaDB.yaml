# The recipe of skep 0.4.0's manual. Its sets must stay restorable, so never change it.
x-skep:
  backup: {to: offsite, schedule: "0 3 * * *", keep: {daily: 7}, drill: "0 5 * * 0"}
services:
  db:
    image: mariadb:11.8
    environment: {MARIADB_DATABASE: shop, MARIADB_ROOT_PASSWORD_FILE: /run/secrets/db-password}
    secrets: [db-password]
    volumes: [data:/var/lib/mysql]
    healthcheck:
      test: MYSQL_PWD=$$(cat $$MARIADB_ROOT_PASSWORD_FILE) mariadb-admin -h 127.0.0.1 -uroot ping
      interval: 5s
      start_period: 5m
    x-skep:
      dump_of: data
      dump: |
        export MYSQL_PWD="$$(cat $$MARIADB_ROOT_PASSWORD_FILE)"
        mariadb-dump -h $$SKEP_HOST -uroot --single-transaction --routines --events --databases shop
      load: |
        export MYSQL_PWD="$$(cat $$MARIADB_ROOT_PASSWORD_FILE)"
        case $$(tail -c 100 /dev/stdin) in *'-- Dump completed'*) ;; *) echo the dump is truncated >&2; exit 1;; esac
        mariadb -h $$SKEP_HOST -uroot -e 'drop database shop' && mariadb -h $$SKEP_HOST -uroot
      verify: |
        export MYSQL_PWD="$$(cat $$MARIADB_ROOT_PASSWORD_FILE)"
        [ "$$(mariadb -h $$SKEP_HOST -uroot -Ne 'select 1 from orders limit 1' shop)" = 1 ]
secrets:
  db-password: {file: db-password}
volumes:
  data:
