usage_stats: {disabled: true}
health: {enabled: true}
http_server:
  address: "{host}"
  port: "{port}"
http_api: {key: "{secret}"}
# With the default of 1 s, a saturated server may drop clients.
websocket: {write_timeout: 20s}
client:
  token: {hmac_secret_key: "{secret}", issuer: shop, audience: pages}
channel:
  namespaces:
    - {name: public, force_recovery: true, history_size: 50, history_ttl: 5m, allow_subscribe_for_client: true}
    - {name: user, force_recovery: true, history_size: 50, history_ttl: 5m, allow_user_limited_channels: true}
    - {name: group, force_recovery: true, history_size: 50, history_ttl: 5m}
    - name: room
      force_recovery: true
      history_size: 50
      history_ttl: 5m
      presence: true
      join_leave: true
      force_push_join_leave: true
      allow_history_for_subscriber: true
      allow_presence_for_subscriber: true
      allow_publish_for_subscriber: true
    - name: live
      force_recovery: true
      history_size: 50
      history_ttl: 5m
      allow_subscribe_for_client: true
      allow_publish_for_subscriber: true
