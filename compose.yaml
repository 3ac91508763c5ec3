# One broker without authentication: `docker compose up`. Clients on this machine connect to localhost:9092, and other
# services to klamm:29092.
services:
  klamm:
    image: klamm:0.5.0-dev
    build: {context: ., dockerfile: Containerfile}
    command: [broker]
    environment:
      KLAMM_LOG_DIRS: /data/klamm
      KLAMM_LISTENERS: HOST://0.0.0.0:9092,CONTAINERS://0.0.0.0:29092
      KLAMM_ADVERTISED_LISTENERS: HOST://localhost:9092,CONTAINERS://klamm:29092
      KLAMM_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT
      KLAMM_INTER_BROKER_LISTENER_NAME: HOST
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["data:/data"]
    healthcheck:
      test: [CMD, /usr/bin/klamm, topic, list]
      interval: 10s
volumes:
  data: {}
