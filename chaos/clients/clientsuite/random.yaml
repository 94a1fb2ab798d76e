# The configuration of the nodes in random runs. The runner replaces the words in capitals.
realm: ["suite.*"]
history: ["suite.*,room.,match=prefix,per_topic=50"]
workers: WORKERS
limits: {rate: 0, failed_logins: 0, connections_per_address: 0, kept_bytes: BUFFER}
jwt:
  secret: the-tokens-of-the-client-suite-use-this-secret
  issuer: suite
  audience: suite
  role: page
  leeway: 0s
  claims: {realms: off}   # a token is valid in the realm of every run
users:
  - {authid: service, role: service, ticket: ticket1}
roles:
  service:
    rules: [{uri: "", match: prefix, allow: [call, register, publish, subscribe]}]
  page:
    rules:
      - {uri: app., match: prefix, allow: [call, subscribe]}
      - {uri: room.open., match: prefix, allow: subscribe}
      - {uri: unused.REVISION, allow: subscribe}
    authorizer: {procedure: auth.decide, timeout: 10s}
