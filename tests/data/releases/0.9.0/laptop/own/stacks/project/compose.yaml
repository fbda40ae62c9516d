x-skep: {compose: true, backup: offsite}
services:
  web:
    build: ../../../project
    container_name: project
    env_file: .env
    tmpfs: /tmp
    shm_size: 128m
    ports: ["127.0.0.1:8080:8080"]
    networks: [back]
    volumes: [./.env:/app/.env, ./start.sh:/start.sh, ./Data/My Files:/files:z]
    x-skep: {domain: project.example.org, port: 8080}
  migrate:
    image: app:3
    restart: "no"
networks:
  back: {driver: bridge}
