name: crossbar
about: crossbar, a single process in Python
nodes: 1
program: crossbar
install: pip install crossbar
command: ["{program}", start, --cbdir, "{dir}", --config, config.json]
url: ws://{host}:{port}/ws
realm: realm1
version: ["{program}", version]
what: Crossbar\.io v\S+ # skips the banner
files:
  config.json: |
    {"version": 2, "workers": [{"type": "router",
      "realms": [{"name": "realm1", "roles": [{"name": "anonymous", "permissions": [
        {"uri": "", "match": "prefix", "allow": {"call": true, "register": true, "publish": true, "subscribe": true}}]}]}],
      "transports": [{"type": "web", "endpoint": {"type": "tcp", "port": {port}, "interface": "{host}"},
        "paths": {"ws": {"type": "websocket", "auth": {"anonymous": {"type": "static", "role": "anonymous"}}}}}]}]}
