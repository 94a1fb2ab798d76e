# Node configuration. See /usr/share/doc/kleeblatt/operate/configuration.md and kleeblatt serve --help.
# Apply changes to realms, users, roles and certificates with "systemctl reload kleeblatt". Most others need a restart.
listen: [ws://127.0.0.1:8080/ws]
admin: 127.0.0.1:9090
gossip: off

# For a cluster node with clients on other machines, use these settings instead:
#
#name: node1                           # unique in the cluster
#gossip: 10.0.0.1:7946                 # the address of this machine; links use the next port
#join: [10.0.0.1:7946, 10.0.0.2:7946, 10.0.0.3:7946]
#cluster: {forget_after: 5m}           # stop waiting for a lost node once the others have copied its data
#cluster_key_file: /etc/kleeblatt/cluster.key
#listen: [ws://0.0.0.0:8080/ws]
#users:
#  - {authid: app, role: app, scram: {file: /etc/kleeblatt/app.password}}
#data: /var/lib/kleeblatt              # stores histories, retained events and bans
#admin: 127.0.0.1:9090
