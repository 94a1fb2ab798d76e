listen: off
admin: off
anonymous: off
history: ["realm1,chat.room,per_topic=500"]
roles:
  member:
    - {uri: chat.room, allow: subscribe}
    - {uri: chat.post, allow: call}
  backend:
    - {uri: chat., match: prefix, allow: [publish, register]}
    - {uri: kleeblatt.user.revoke, allow: call}
