jwt:
  secret: {env: TOKEN_SECRET}
  issuer: whiteboard
  audience: kleeblatt
  roles: [user, backend]

limits: {ping: 5s, pong: 5s}   # a frozen replica loses its rooms after 10 s instead of 60 s

roles:
  user:
    limits: {rate: 200, burst: 4000}   # messages per second
    rules:
      - {template: "app.room.{claim.room}", match: prefix, allow: subscribe}
      - {template: "app.room.{claim.room}", match: prefix, allow: call, disclose: caller}
      - {template: "app.room.{claim.room}.cursor.{authid}", allow: publish}
  backend:
    - {uri: app.room., match: prefix, allow: [register, publish]}
