# One broker for development: docker compose --file examples/compose/compose.yaml up --wait
name: quorate
services:
  quorate:
    image: quorate-broker
    build: {context: ../.., dockerfile: broker/Dockerfile}
    pull_policy: never
    command: [dev, --container, --internal-host=quorate]
    # The broker requires no authentication, so only this machine may connect.
    ports:
      - 127.0.0.1:9092:9092 # Kafka API
      - 127.0.0.1:8081:8081 # schema registry
      - 127.0.0.1:8082:8082 # HTTP Proxy
      - 127.0.0.1:9644:9644 # dashboard and Admin API
    volumes:
      - data:/var/lib/quorate
    # By default, podman builds images without the Dockerfile's health check.
    healthcheck:
      test: [CMD, python3, -m, quorate_broker.cli.ready]
      interval: 5s
      start_period: 60s

  # Replace this service with your application.
  client:
    image: quorate-broker
    pull_policy: never
    profiles: [client]
    entrypoint: [quorate, --brokers=quorate:19092]
    healthcheck: {disable: true}
    depends_on:
      quorate: {condition: service_healthy}

volumes:
  data:
