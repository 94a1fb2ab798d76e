# The configuration of the nodes. Scenarios rely on these users, limits and histories.
realm: ["suite.*"]
history: ["suite.*,room.,match=prefix,per_topic=50"]
anonymous: anonymous
workers: 3
limits: {message: 512KiB, kept_bytes: 480KiB, rate: 0, failed_logins: 0, connections_per_address: 0}
jwt:
  secret: the-tokens-of-the-client-suite-use-this-secret
  issuer: suite
  audience: suite
  role: user
  leeway: 0s
  claims: {realms: off}   # a token is valid in the realm of every scenario
users:
  - authid: joe
    role: user
    ticket: ticket1
    wampcra: {secret: secret1, salt: salt123, iterations: 1000}
    cryptosign: 1adfc8bfe1d35616e64dffbd900096f23b066f914c8c2ffbb66f6075b96e116d
  - {authid: eva, role: user, ticket: ticket2, wampcra: secret2, scram: pencil}
  - {authid: tim, role: limited, ticket: ticket3}
  - {authid: ida, role: member, ticket: ticket4}
  - {authid: max, role: former_member, ticket: ticket5}
unlisted_roles: allow     # for anonymous and user
roles:
  limited:
    rules: [{uri: "", match: prefix, allow: [call, register, publish, subscribe]}]
    limits: {calls: 4}
  member: {authorizer: {procedure: auth.member, timeout: 1m}}
  former_member: {authorizer: {procedure: auth.former_member, timeout: 1m}}
