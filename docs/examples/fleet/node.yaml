anonymous: viewer
roles:
  device:
    - {uri: fleet.ingest, allow: call}
    - {uri: fleet.firmware, allow: call}
    - {uri: fleet.online, allow: subscribe}
    - {template: "fleet.config.{authid}", allow: subscribe}
  backend:
    - {uri: fleet.ingest, allow: register}
    - {uri: fleet.firmware, allow: register}
    - {uri: fleet.summary, allow: register}
  operator:
    - {uri: fleet.config., match: prefix, allow: publish}
  viewer:
    - {uri: fleet.summary, allow: call}
    - {uri: fleet.online, allow: subscribe}

resume_grace: 5s   # list a device as offline 5 s after its connection has ended
