# Test messages and their expected verdicts. Run them with `kleeblatt plugin test FILE story.yaml`.
settings: {longest: 5}
messages:
  - publish: com.example.chat
    args: [hello]
    expect: pass
  - publish: com.example.chat
    args: [good morning]
    expect: refuse com.example.too_long 12 characters exceed the limit of 5
  - call: com.example.history
    args: [good morning]
    expect: pass
---
settings: {}
refused: longest must be a positive number
