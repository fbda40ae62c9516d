include:
  - path: [./project.yaml]
services:
  web:
    env_file: !override [../../secrets/env.age]
    volumes: !override [./media:/media]
secrets:
  password: !override {file: ../../secrets/password.age}
x-add: {"project": "../../../layered", "answers": {"files": ["compose.yaml"]}, "versions": {"project.yaml": "e99693dc"}, "secrets": {"env": ".env.production", "password": "password.txt"}, "supplied": {"web": {"DB_PASSWORD": "$${DB_PASSWORD}"}}}
