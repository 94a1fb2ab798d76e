users:
  - authid: joe
    role: backend
    ticket: ticket1
    wampcra: {secret: secret1, salt: salt123, iterations: 1000}
    cryptosign: 1adfc8bfe1d35616e64dffbd900096f23b066f914c8c2ffbb66f6075b96e116d
  - {authid: ann, role: guest, wampcra: secret2, scram: {password: ink, kdf: argon2id13, iterations: 1, memory: 64}}
  - {authid: "eva=1,2", role: guest, scram: pencil}
  - {authid: late, role: guest, ticket: ticket2}
anonymous: anonymous
unlisted_roles: allow
