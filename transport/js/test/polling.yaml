# The configuration of the nodes of polling.test.mjs.
longpoll: on
anonymous: user
jwt: {secret: "0123456789012345678901234567890123456789", issuer: test, audience: test, role: user}
resume_grace: 1m
unlisted_roles: allow
