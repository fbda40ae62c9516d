# Miniflux has its database's password inside a URL.
services:
  web:
    image: example/miniflux:1
    restart: always
    ports: ["80:8080"]
    environment:
      - DATABASE_URL=postgres://miniflux:secret@db/miniflux?sslmode=disable
      - RUN_MIGRATIONS=1
      - CREATE_ADMIN=1
      - ADMIN_USERNAME=ann
      - ADMIN_PASSWORD=test123
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:17
    environment:
      - POSTGRES_USER=miniflux
      - POSTGRES_PASSWORD=secret
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U miniflux, interval: 5s, start_period: 3m}
volumes:
  db:
