name: raft-paper
about: "a re-implementation of the 2019 design: connects wait for the log, node 0 as gateway, messages flooded, no join barrier"
program: kleeblatt-chaos
install: make build, with the command node --tables raft-paper
command:
  - "{program}"
  - node
  - --tables
  - raft-paper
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
join: [--join, "{host}:{gossip}"]
first: [nobody, others] # node 0 bootstraps the cluster
again: [nobody, others] # node 0 bootstraps a cluster at every start
url: ws://{host}:{port}/ws
realm: realm1
settled: http://{host}:{status}/settled?nodes={n}
ready: http://{host}:{admin}/readyz
metrics: http://{host}:{admin}/metrics
version: ["{program}", version]
