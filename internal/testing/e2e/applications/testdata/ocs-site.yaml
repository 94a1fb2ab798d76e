# The test passes each agent's WAMP URL with --site-hub.
hub:
  wamp_server: ws://127.0.0.1:8001/ws
  wamp_http: http://127.0.0.1:8001/call
  wamp_realm: site
  address_root: observatory

hosts:
  localhost:
    agent-instances:
      - instance-id: recorder
        agent-class: InfluxDBAgent
        arguments: [--initial-state, record, --host, 127.0.0.1, --port, 8086]
      - instance-id: sensor1
        agent-class: FakeDataAgent
        arguments: [--mode, acq, --num-channels, 1, --sample-rate, 4]
      - instance-id: sensor2
        agent-class: FakeDataAgent
        arguments: [--mode, acq, --num-channels, 1, --sample-rate, 4]
