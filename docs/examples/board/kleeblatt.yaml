# The logins and rules of the board. `kleeblatt init .` creates the secrets.
users:
  - {authid: backend, role: backend, scram: {file: secrets/backend.password}}
jwt:
  secret: {file: secrets/token.secret}
  issuer: app
  audience: kleeblatt
  role: user
  lifetime: 1h

roles:
  backend:
    - {uri: app., match: prefix, allow: [publish, register]}
    - {uri: kleeblatt.user.recheck, allow: call}
  user:
    rules:
      - {uri: app.api., match: prefix, allow: call, disclose: caller}
    authorizer: {procedure: app.authorize}
