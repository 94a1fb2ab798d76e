realms: {realm1: {durable: no}} # some tests lose the history in a restart
users:
  - {authid: backend, role: backend, ticket: secret}
  - {authid: guest, role: guest, ticket: secret}
jwt: {secret: "0123456789012345678901234567890123456789", issuer: test, audience: test, role: user}
roles:
  backend:
    - {uri: "", match: prefix, allow: [call, register, publish, subscribe]}
    - {uri: wamp.session.kill, allow: call}
  user:
    - {uri: app., match: prefix, allow: [call, subscribe]}
    - {template: "private.{claim.rooms}", allow: [call, subscribe]}
  guest: {authorizer: {procedure: auth.authorize}}
history:
  - realm1,app.,match=prefix,per_topic=50
  - realm1,private.,match=prefix,per_topic=50
