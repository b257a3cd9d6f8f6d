# Omma on one machine: 1 coordinator, 3 shard nodes, and monitoring. Run from the repository's root:
#
#   docker compose -f deploy/compose.yaml up --build --wait
#   docker compose -f deploy/compose.yaml run --rm --user "$(id -u)" -v ~/Pictures:/pictures:ro cli index /pictures
#   docker compose -f deploy/compose.yaml run --rm --user "$(id -u)" -v ~/Pictures:/pictures:ro cli search /pictures/a.jpg
#
# Web UI and REST: http://localhost:8080, gRPC: localhost:7700, Grafana: http://localhost:3000,
# Prometheus: http://localhost:9090, traces: http://localhost:16686. Ports are bound to localhost, and the containers
# communicate without TLS. Use this setup for evaluation only.
name: omma

x-check-times: &check-times {interval: 5s, timeout: 5s, start_period: 5m}

x-server: &server
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Allow time to transfer leadership and finish in-flight requests.
  stop_grace_period: 30s
  healthcheck:
    <<: *check-times
    # Asks the admin port whether the server is ready. The images have no HTTP client other than Bash.
    test:
      - CMD
      - bash
      - -c
      - >-
        exec 3<> "/dev/tcp/127.0.0.1/$${OMMA_ADMIN_LISTEN##*:}" && printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3
        && read -r _ status _ <&3 && cat <&3 && [ "$$status" = 200 ]

# The shard nodes name no image, because concurrent builds of one tag can fail.
x-shard: &shard
  <<: *server
  build: {context: .., dockerfile: deploy/Dockerfile, target: shard}
  command: ["--otlp-endpoint=http://traces:4317"]

x-shard-environment: &shard-environment
  OMMA_PEERS: shard-0:7701,shard-1:7701,shard-2:7701
  OMMA_INSECURE_PLAINTEXT: "true"
  OMMA_TRACE_SAMPLE: "1"

services:
  coordinator:
    <<: *server
    image: omma-coordinator:dev
    build: {context: .., dockerfile: deploy/Dockerfile, target: coordinator}
    command: ["--otlp-endpoint=http://traces:4317"]
    environment:
      OMMA_SHARD_NODES: shard-0:7701,shard-1:7701,shard-2:7701
      OMMA_HTTP: 0.0.0.0:8080
      OMMA_HTTP_HOST: coordinator
      OMMA_INSECURE_PLAINTEXT: "true"
      OMMA_TRACE_SAMPLE: "1"
    ports: ["127.0.0.1:7700:7700", "127.0.0.1:8080:8080"]
    volumes: ["coordinator:/var/lib/omma"]

  shard-0:
    <<: *shard
    environment: {<<: *shard-environment, OMMA_ADVERTISE: "shard-0:7701"}
    volumes: ["shard-0:/var/lib/omma"]
  shard-1:
    <<: *shard
    environment: {<<: *shard-environment, OMMA_ADVERTISE: "shard-1:7701"}
    volumes: ["shard-1:/var/lib/omma"]
  shard-2:
    <<: *shard
    environment: {<<: *shard-environment, OMMA_ADVERTISE: "shard-2:7701"}
    volumes: ["shard-2:/var/lib/omma"]

  # A GPU encoder node for all shard nodes. Start it with `--profile gpu up`. Requires the NVIDIA Container Toolkit.
  encoder:
    <<: *server
    image: omma-shard-cuda:dev
    build: {context: .., dockerfile: deploy/Dockerfile, target: shard-cuda}
    profiles: [gpu]
    command: [encoder, --name=encoder, "--device=cuda:0"]
    environment: *shard-environment
    volumes: ["encoder:/var/lib/omma"]
    deploy: {resources: {reservations: {devices: [{driver: nvidia, count: 1, capabilities: [gpu]}]}}}

  # Not started by `up`. Use it with `run --rm cli …`.
  cli:
    image: omma-cli:dev
    build: {context: .., dockerfile: deploy/Dockerfile, target: cli}
    profiles: [cli]
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment: {OMMA_ENDPOINT: "http://coordinator:7700"}
    # Stores the record of earlier `omma index` runs, for incremental indexing and --prune. Records are keyed by path,
    # so mount each folder at a different path.
    volumes: ["cli:/var/cache/omma"]

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    volumes:
      - ./compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus:/etc/prometheus/omma:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]
    healthcheck: {<<: *check-times, test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9090/-/ready"]}

  grafana:
    image: grafana/grafana:12.1.1
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
    volumes:
      - ./compose/grafana-datasources.yaml:/etc/grafana/provisioning/datasources/omma.yaml:ro
      - ./compose/grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/omma.yaml:ro
      - ./grafana:/var/lib/grafana/dashboards:ro
    ports: ["127.0.0.1:3000:3000"]
    healthcheck: {<<: *check-times, test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:3000/api/health"]}

  traces:
    image: jaegertracing/jaeger:2.9.0
    restart: unless-stopped
    ports: ["127.0.0.1:16686:16686"]
    healthcheck: {<<: *check-times, test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:16686/"]}

volumes:
  coordinator:
  shard-0:
  shard-1:
  shard-2:
  encoder:
  cli:
  prometheus:
