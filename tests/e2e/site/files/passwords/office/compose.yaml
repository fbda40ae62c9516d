# Django's admin site has one sample for its key, its database and its login, and a tool on a further port.
services:
  web:
    image: example/django:1
    restart: always
    command: sh -c "python3 /app/office.py && exec gunicorn --chdir=/app --bind=0.0.0.0:8000 office:application"
    ports: ["8000:8000", "9000:9000"]
    volumes: [./office.py:/app/office.py:ro]
    environment:
      SECRET_KEY: changeme
      DB_PASSWORD: changeme
      DJANGO_SUPERUSER_PASSWORD: changeme
    healthcheck: {test: "wget -qO- http://127.0.0.1:8000/admin/login/", interval: 5s, timeout: 30s, start_period: 3m}
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD: changeme
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 5s, start_period: 3m}
volumes:
  db:
