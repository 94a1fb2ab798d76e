name: nats
about: nats-server, a full mesh of routes, its defaults
program: nats-server
install: GOBIN=$PWD/bin go install github.com/nats-io/nats-server/v2@v2.15.2
command:
  - "{program}"
  - --name
  - n{i}
  - --addr
  - "{host}"
  - --port
  - "{port}"
  - --http_port
  - "{admin}"
  - --cluster_name
  - evaluation
  - --cluster
  - nats://{host}:{link}
  - --routes
  - "{joined}"
join: ["nats://{host}:{link}"]
url: nats://{host}:{port}
realm: $G # the default account
ready: http://{host}:{admin}/healthz
version: ["{program}", --version]
