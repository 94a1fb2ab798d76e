name: raft
about: "Raft tables, the library's timeouts"
program: kleeblatt-chaos
install: make build, with the command node --tables raft
command:
  - "{program}"
  - node
  - --tables
  - raft
  - --voters
  - "{voters}"
  - --status
  - "{host}:{status}"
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
first: [nobody, others] # node 0 bootstraps the cluster
again: [others]
behind: [--advertise, "{far}", --one-way-delay, "{delay}", --log, "{host}:{log}", --log-advertise, "{far}:{log}"]
line:
  - "{program}"
  - degrade
  - --delay={delay}
  - --listen={far}:{gossip}
  - --to={host}:{gossip}
  - --listen={far}:{link}
  - --to={host}:{link}
  - --listen={far}:{log}
  - --to={host}:{log}
url: ws://{host}:{port}/ws
realm: realm1
settled: http://{host}:{status}/settled?nodes={n}
ready: http://{host}:{admin}/readyz
metrics: http://{host}:{admin}/metrics
version: ["{program}", version]
