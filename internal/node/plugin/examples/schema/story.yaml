# The order and price examples from docs/build/plugins.md.
settings:
  com.example.order:
    kwargs:
      type: object
      required: [item, price]
      additionalProperties: false
      properties:
        item: {type: string, minLength: 1, maxLength: 10}
        price: {$ref: "#/$defs/money"}
        tags: {type: array, items: {enum: [gift, fast]}, uniqueItems: true}
      $defs:
        money: {type: number, exclusiveMinimum: 0, maximum: 1000, multipleOf: 0.01}
  com.example.price.:
    args: {prefixItems: [{type: [integer, "null"]}], items: false, minItems: 1}
messages:
  - publish: com.example.order
    kwargs: {item: tea, price: 2.5, tags: [gift, fast]}
    expect: pass
  - publish: com.example.order
    kwargs: {item: tea}
    expect: refuse wamp.error.invalid_argument kwargs is missing the required key price
  - publish: com.example.order
    expect: refuse wamp.error.invalid_argument kwargs is missing the required key item
  - call: com.example.order
    kwargs: {item: tea, price: 0}
    expect: refuse wamp.error.invalid_argument kwargs.price must be greater than 0
  - call: com.example.order
    kwargs: {item: tea, price: 1000.01}
    expect: refuse wamp.error.invalid_argument kwargs.price must be at most 1000
  - call: com.example.order
    kwargs: {item: tea, price: 1.001}
    expect: refuse wamp.error.invalid_argument kwargs.price must be a multiple of 0.01
  - call: com.example.order
    kwargs: {item: tea, price: "2"}
    expect: refuse wamp.error.invalid_argument kwargs.price must be number
  - call: com.example.order
    kwargs: {item: "", price: 1}
    expect: refuse wamp.error.invalid_argument kwargs.item has 0 characters, but the minimum is 1
  - call: com.example.order
    kwargs: {item: ÄÖÜäöüßéèê, price: 1}
    expect: pass
  - call: com.example.order
    kwargs: {item: tea, price: 1, tags: [fast, fast]}
    expect: refuse wamp.error.invalid_argument kwargs.tags has duplicate items
  - call: com.example.order
    kwargs: {item: tea, price: 1, tags: [slow]}
    expect: refuse wamp.error.invalid_argument kwargs.tags[0] must be "gift" or "fast"
  - call: com.example.order
    kwargs: {item: tea, price: 1, colour: red}
    expect: refuse wamp.error.invalid_argument kwargs.colour is not allowed
  - call: com.example.order
    payload: as good as encrypted
    expect: refuse wamp.error.invalid_argument the arguments are encrypted
  - publish: com.example.price.tea
    args: [5]
    expect: pass
  - publish: com.example.price.tea
    args: [5.5]
    expect: refuse wamp.error.invalid_argument args[0] must be integer or null
  - publish: com.example.price.tea
    args: [null, 1]
    expect: refuse wamp.error.invalid_argument args[1] is not allowed
  - publish: com.example.price.tea
    args: []
    expect: refuse wamp.error.invalid_argument args has 0 items, but the minimum is 1
  - publish: com.example.prices
    expect: pass
---
# Schemas that are put together.
settings:
  a:
    args:
      items:
        anyOf: [{type: string, minLength: 3}, {type: integer, minimum: 3}]
        not: {const: abc}
  b:
    args: {items: {oneOf: [{multipleOf: 3}, {multipleOf: 5}], allOf: [{minimum: 1}, {exclusiveMaximum: 100}]}}
  tree:
    args: {items: {$ref: "#/$defs/node"}, $defs: {node: {type: object, minProperties: 1, properties: {children: {type: array, items: {$ref: "#/$defs/node"}}}}}}
messages:
  - {publish: a, args: [abcd, 3], expect: pass}
  - {publish: a, args: [ab], expect: refuse}
  - {publish: a, args: [2], expect: "refuse wamp.error.invalid_argument args[0] must be at least 3"}
  - {publish: a, args: [abc], expect: "refuse wamp.error.invalid_argument args[0] matches a schema that it must not match"}
  - {publish: b, args: [3, 5, 99], expect: pass}
  - {publish: b, args: [15], expect: refuse}
  - {publish: b, args: [4], expect: refuse}
  - {publish: b, args: [0], expect: refuse}
  - {publish: b, args: [100], expect: refuse}
  - {publish: tree, args: [{children: [{a: 1}, {children: []}]}], expect: pass}
  - {publish: tree, args: [{children: [{a: 1}, {children: [{}]}]}], expect: "refuse wamp.error.invalid_argument args[0].children[1].children[0] has 0 keys, but the minimum is 1"}
---
refused: "no schemas are configured"
---
settings: {a: {args: {type: string, pattern: "^a"}}}
refused: "a: args.pattern is not supported"
---
settings: {a: {args: {properties: {b: {format: email}}}}}
refused: "a: args.b.format is not supported"
---
settings: {a: {args: {type: text}}}
refused: "unknown type text"
---
settings: {a: {args: {$ref: other.json}}}
refused: "$ref must be #/$defs/NAME"
---
settings: {a: {args: {$defs: {b: {anyOf: [{type: string}, {$ref: "#/$defs/b"}]}}}}}
refused: "$defs.b refers to itself"
---
settings: {a: {schema: {type: string}}}
refused: "unknown key; use args or kwargs"
