# Tellers transfer at most 1000, managers more. Everybody reads the own account, and nobody else's.
settings:
  rules:
    - {uri: com.bank.transfer, role: teller, where: {amount: {min: 0, max: 1000}, currency: {in: [EUR, CHF]}}, allow: true}
    - {uri: com.bank.transfer, role: [manager, director], allow: true}
    - {uri: com.bank.transfer, allow: false, text: only managers transfer more than 1000}
    - {uri: com.bank.account., where: {"0": {own: true}}, allow: true}
    - {uri: com.bank.order, where: {"0.items.1.kind": gift}, allow: true}
    - {uri: com.bank., allow: false}
messages:
  - call: com.bank.transfer
    role: teller
    kwargs: {amount: 1000, currency: EUR}
    expect: pass
  - call: com.bank.transfer
    role: teller
    kwargs: {amount: 1000.5, currency: EUR}
    expect: refuse wamp.error.not_authorized only managers transfer more than 1000
  - call: com.bank.transfer
    role: teller
    kwargs: {amount: -1, currency: EUR}
    expect: refuse
  - call: com.bank.transfer
    role: teller
    kwargs: {amount: 1, currency: USD}
    expect: refuse
  - call: com.bank.transfer
    role: teller
    kwargs: {amount: "1", currency: EUR}
    expect: refuse
  - call: com.bank.transfer
    role: teller
    expect: refuse
  - call: com.bank.transfer
    role: director
    kwargs: {amount: 100000, currency: USD}
    expect: pass
  - call: com.bank.account.read
    authid: anna
    args: [anna]
    expect: pass
  - call: com.bank.account.read
    authid: anna
    args: [bert]
    expect: refuse wamp.error.not_authorized not authorized with these arguments
  - call: com.bank.account.read
    authid: anna
    payload: as good as encrypted
    expect: refuse
  - call: com.bank.order
    args: [{items: [{kind: book}, {kind: gift}]}]
    expect: pass
  - call: com.bank.order
    args: [{items: [{kind: gift}]}]
    expect: refuse
  - call: com.bank.close
    expect: refuse
  - call: com.banking
    expect: pass
---
refused: no rules are configured
---
settings: {rules: [{uri: a, alow: true}]}
refused: unknown rule key alow
---
settings: {rules: [{uri: a}]}
refused: a rule needs uri and allow
---
settings: {rules: [{uri: a, allow: true, where: {b: {max: five}}}]}
refused: max must be a number
---
settings: {rules: [{uri: a, allow: true, where: {b: {above: 5}}}]}
refused: unknown condition above
---
settings: {rules: [{uri: 5, allow: true}]}
refused: uri must be a URI
