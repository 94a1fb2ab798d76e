bridge: realm1
jwt: {secret: "{secret}", issuer: shop, audience: pages, default_role: user, roles: [user, backend]}
history: ["realm1,room.,match=prefix,per_topic=50", "realm1,live.,match=prefix,per_topic=50"]
unlisted_roles: refuse
roles:
  backend:
    - {uri: "", match: prefix, allow: publish}
  user:
    - {uri: public., match: prefix, allow: subscribe}
    - {template: "user.{authid}", allow: subscribe}
    - {template: "group.{claim.groups}", allow: subscribe}
    - {template: "room.{claim.groups}", allow: [subscribe, publish], disclose: publisher}
    - {uri: live., match: prefix, allow: [subscribe, publish], disclose: publisher}
