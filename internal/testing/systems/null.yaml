name: "null"
about: "a baseline that only forwards messages"
nodes: 1
program: kleeblatt-chaos
install: make build
command: ["{program}", "null", --listen, "ws://{host}:{port}/ws"]
url: ws://{host}:{port}/ws
realm: realm1
version: ["{program}", version]
