# The configuration of the node that the tests in this folder use.
anonymous: user
limits: {message: 2MiB}
realms:
  realm1: {}
  undisclosed: {disclose: never}
jwt: {secret: "0123456789012345678901234567890123456789", issuer: test, audience: test, role: user}
users:
  - {authid: small, role: small, ticket: pencil}
  - {authid: limited, role: limited, ticket: pencil}
roles:
  user:
    rules: [{uri: "", match: prefix, allow: [publish, subscribe, call, register]}, {uri: wamp.session.count, allow: [call]}]
  small:
    rules: [{uri: "", match: prefix, allow: [publish, subscribe, call, register]}]
    limits: {message: 64KiB}
  limited:
    rules: [{uri: "", match: prefix, allow: [publish, subscribe, call, register]}]
    limits: {rate: 20, burst: 200}
