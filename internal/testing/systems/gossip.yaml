name: gossip
about: "the baselines' program with the product's tables"
program: kleeblatt-chaos
install: make build, with the command node --tables gossip
command:
  - "{program}"
  - node
  - --tables
  - gossip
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
  - "{join}"
join: [--join, "{far}:{gossip}"]
behind: [--advertise, "{far}"]
line:
  - "{program}"
  - degrade
  - --delay={delay}
  - --listen={far}:{gossip}
  - --to={host}:{gossip}
  - --listen={far}:{link}
  - --to={host}:{link}
url: ws://{host}:{port}/ws
realm: realm1
ready: http://{host}:{admin}/readyz
metrics: http://{host}:{admin}/metrics
version: ["{program}", version]
