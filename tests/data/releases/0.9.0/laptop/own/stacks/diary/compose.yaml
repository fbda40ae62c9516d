x-skep:
  backup: {to: offsite, before_release: true}
services:
  db:
    image: skep/web:1
    entrypoint: [sh, -c, "echo row >/data/rows; trap 'exit 0' TERM; httpd -f -p 8080 & wait"]
    deploy: {endpoint_mode: dnsrr}
    healthcheck: {test: test -s /data/rows, interval: 2s, retries: 30}
    env_file: ../../secrets/env.age
    secrets: [password]
    volumes: [data:/data]
    x-skep: {dump_of: data, dump: echo row, load: grep row, verify: "true"}
secrets:
  password: {file: ../../secrets/password.age}
volumes:
  data:
