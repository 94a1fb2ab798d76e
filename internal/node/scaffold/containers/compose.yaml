# Written by kleeblatt init --containers: three nodes behind nginx. Start them with: docker compose up -d
#
# The nodes are separate services with volumes, because Compose stops all replicas of a service at once.
# After a change of the image or of .env, update one node at a time:
#
#   docker compose exec n1 kleeblatt wait && for n in n1 n2 n3; do
#     docker compose up -d --force-recreate $n && docker compose exec $n kleeblatt wait || break
#   done

x-node: &node
  image: $IMAGE
  pull_policy: never # you build this image; a registry's image of that name is someone else's
  entrypoint: [/kleeblatt, serve, --config, /etc/kleeblatt/kleeblatt.yaml]
  env_file: .env
  environment:
    KLEEBLATT_DATA: /data
    KLEEBLATT_JOIN: n1:7946,n2:7946,n3:7946
    KLEEBLATT_ADVERTISE: $SUBNET.0/24
    KLEEBLATT_TRUSTED_PROXIES: $SUBNET.200
    KLEEBLATT_FORGET_AFTER: 5m # stop waiting for a lost node once the others have copied its data
    KLEEBLATT_DRAIN_TIMEOUT: 30s
  stop_grace_period: 40s # more than the drain timeout
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]

# The nodes mount this whole directory, because a mounted file keeps its old text when an editor replaces it.
services:
  n1:
    <<: *node
    command: [--name, n1]
    volumes: ["./:/etc/kleeblatt:ro", "n1:/data"]
    networks: {default: {ipv4_address: $SUBNET.201}}
  n2:
    <<: *node
    command: [--name, n2]
    volumes: ["./:/etc/kleeblatt:ro", "n2:/data"]
    networks: {default: {ipv4_address: $SUBNET.202}}
  n3:
    <<: *node
    command: [--name, n3]
    volumes: ["./:/etc/kleeblatt:ro", "n3:/data"]
    networks: {default: {ipv4_address: $SUBNET.203}}
  proxy:
    image: nginx:stable-alpine
    ports: ["$CLIENT_PORT:80"] # on all of the host's addresses, without TLS
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    networks: {default: {ipv4_address: $SUBNET.200}}
    # nginx resolves the nodes only once, and would not start while one of them is missing from Docker's DNS.
    extra_hosts: ["n1:$SUBNET.201", "n2:$SUBNET.202", "n3:$SUBNET.203"]
    depends_on: [n1, n2, n3]
    ulimits: {nofile: 20000} # as in nginx.conf
    stop_signal: SIGTERM # a graceful stop would wait for the WebSockets to end
    restart: unless-stopped

volumes:
  n1:
  n2:
  n3:

# If this subnet overlaps one of your networks, replace $SUBNET throughout this file.
networks:
  default:
    ipam:
      config:
        - subnet: $SUBNET.0/24
          ip_range: $SUBNET.0/25 # for the services that you add
