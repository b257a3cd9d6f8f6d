# Changes to deploy/compose.yaml for an engine that cannot pull images. Prometheus is built from Debian's package. Debian
# has neither Grafana nor Jaeger, so they do not start.
services:
  prometheus:
    image: omma-prometheus:dev
    build:
      context: compose
      dockerfile_inline: |
        FROM debian:bookworm-slim
        RUN apt-get update && apt-get install -y --no-install-recommends prometheus busybox \
            && ln -s /bin/busybox /bin/wget
        ENTRYPOINT ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]
  grafana: {profiles: [registry]}
  traces: {profiles: [registry]}
