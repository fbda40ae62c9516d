# Gitea has its database's password in a file of settings, and the database has it in a file of variables.
services:
  web:
    image: example/gitea:1
    restart: always
    command:
      - sh
      - -c
      - >-
        cat /etc/app.ini >/tmp/app.ini && gitea -c /tmp/app.ini migrate &&
        gitea -c /tmp/app.ini admin user create --admin --username ann --email ann@example.test --password "$$ADMIN_PASSWORD";
        exec gitea -c /tmp/app.ini web
    expose: [3000]
    environment:
      ADMIN_PASSWORD: gitea-admin
    volumes: [./app.ini:/etc/app.ini:ro]
    tmpfs: [/tmp]
    healthcheck: {test: "wget -qO- http://127.0.0.1:3000/api/healthz", interval: 5s, timeout: 30s, start_period: 5m}
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:17
    env_file: db.env
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U gitea, interval: 5s, start_period: 3m}
volumes:
  db:
