realms:
  "tenant.*": {}

jwt:
  secret: {env: CHAT_SECRET}
  issuer: chat
  audience: kleeblatt
  roles: [member, moderator, backend]
  claims: {realms: realm}   # a token is valid only in the realm that it names
  lifetime: 2m              # refuse tokens that expire later than this
  leeway: 0                 # the backend and the nodes share a clock

roles:
  member:
    - &use_rooms
      template: "chat.room.{claim.rooms}"
      allow: [subscribe, publish]
      disclose: publisher
    - &read_own_inbox {template: "chat.inbox.{authid}", allow: subscribe}
    - &write_any_inbox {uri: chat.inbox., match: prefix, allow: publish, disclose: publisher}
  moderator:
    - *use_rooms
    - *read_own_inbox
    - *write_any_inbox
    - {uri: chat.ban, allow: call}
  backend:
    - {uri: chat.ban, allow: register}
    - {uri: kleeblatt.user.revoke, allow: call}

history:
  - tenant.*,chat.,match=prefix,per_topic=50
