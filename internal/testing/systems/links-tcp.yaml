name: links-tcp
about: this router, links over TCP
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
  - "{host}:{gossip}"
  - --link
  - "{host}:{link}"
  - --same-host
  - tcp
  - --realm
  - realm1
  - --realm
  - tenant.*
  - "{join}"
join: [--join, "{host}:{gossip}"]
url: ws://{host}:{port}/ws
realm: realm1
ready: http://{host}:{admin}/readyz
metrics: http://{host}:{admin}/metrics
version: ["{program}", version]
