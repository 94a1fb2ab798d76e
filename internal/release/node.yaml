# Default configuration of the container image. Flags after the image name override it. The node listens on all
# addresses, so it needs logins or rules, and a cluster key or --gossip off. For a test without them, pass --insecure.
data: /data # stores histories, retained events and bans; mount a volume here to keep them
listen: [ws://0.0.0.0:8080/ws]
gossip: 0.0.0.0:7946 # links use the next port
admin: 127.0.0.1:9090 # for kleeblatt status inside the container
log_format: json
# cluster: {forget_after: 5m} # stop waiting for a lost node once the others have copied its data
