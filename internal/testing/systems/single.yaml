name: single
about: one node of this router, alone
nodes: 1
program: kleeblatt
install: make build
command:
  - "{program}"
  - serve
  - --insecure
  - --name
  - n{i}
  - --listen
  - ws://{host}:{port}/ws
  - --admin
  - "{host}:{admin}"
  - --gossip
  - "off"
url: ws://{host}:{port}/ws
realm: realm1
ready: http://{host}:{admin}/readyz
metrics: http://{host}:{admin}/metrics
version: ["{program}", version]
