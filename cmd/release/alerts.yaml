# Alert rules for Prometheus: put this file below rule_files. The scrape job has to be called kleeblatt, with
# each node as a target (docs/monitoring.md, "Prometheus and Grafana").
#
# Severities are those of the node's own alarms. critical: clients miss something, look now. warning: today.
groups:
  # One rule for each alarm that a node reports. `kleeblatt status` on the node, its page and /alarms say what
  # the alarm is about, since when it holds, and what to do.
  - name: kleeblatt-alarms
    rules:
      - alert: KleeblattPartition
        expr: kleeblatt_alarm{name="partition"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is cut off from other nodes ({{ $value }})"
          description: >-
            They do not answer, or their machines are down. Clients on both sides are served, and the tables
            heal by themselves. Look at the network and the firewall between the nodes.
      - alert: KleeblattNodeLost
        expr: kleeblatt_alarm{name="node_lost"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost other nodes ({{ $value }}): their processes are gone"
          description: Start them again, and read the end of their logs.
      - alert: KleeblattClientsRefused
        expr: max_over_time(kleeblatt_alarm{name="clients_refused"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} turns clients away"
          description: A limit is reached. Raise it if the machine can bear that, or add a node.
      - alert: KleeblattDescriptorsShort
        expr: kleeblatt_alarm{name="descriptors_short"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has nearly used up its file descriptors"
          description: Raise the limit of open files of the process.
      - alert: KleeblattMemoryShort
        expr: kleeblatt_alarm{name="memory_short"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has nearly used up its memory"
          description: Give the node more memory, or lower its limits of connections and of what waits for them.
      - alert: KleeblattSeedUnreachable
        expr: kleeblatt_alarm{name="seed_unreachable"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No node answers at seeds of {{ $labels.instance }} ({{ $value }})"
          description: Nothing is lost now, but a node that starts may find nobody. Correct the list of seeds.
      - alert: KleeblattAddressUnreachable
        expr: kleeblatt_alarm{name="address_unreachable"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Gossip probes of {{ $labels.instance }} get no response from linked nodes ({{ $value }})"
          description: Set advertise on the node whose address the others cannot reach, or open the gossip port for UDP.
      - alert: KleeblattLimitReached
        expr: max_over_time(kleeblatt_alarm{name="limit_reached"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A client of {{ $labels.instance }} has reached a limit"
          description: The node refuses or delays requests, or does not store events. Its alarm names the limit.
      - alert: KleeblattBudgetShort
        expr: max_over_time(kleeblatt_alarm{name="budget_short"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A memory budget of {{ $labels.instance }} is nearly used up"
          description: Sessions that hold much will be refused. Find the client, or raise the limit on every node.
      - alert: KleeblattSlowConsumers
        expr: max_over_time(kleeblatt_alarm{name="slow_consumers"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} do not read fast enough"
          description: They are disconnected, or miss events. The node's list of sessions shows who they are.
      - alert: KleeblattLoginsThrottled
        expr: max_over_time(kleeblatt_alarm{name="logins_throttled"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses logins from an address, because too many have failed"
          description: An attacker guesses passwords, or a client has outdated credentials. The node's log names the address.
      - alert: KleeblattPluginFails
        expr: max_over_time(kleeblatt_alarm{name="plugin_fails"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A plugin of {{ $labels.instance }} fails to judge messages"
          description: They are refused, or go on unjudged with on_failure open. The node's log says why.
      - alert: KleeblattCertificateEnds
        expr: kleeblatt_alarm{name="certificate_ends"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends within 14 days, or has ended"
          description: Put a new certificate and its key into the files. The node takes them within a minute.
      - alert: KleeblattTokenKeysUnreadable
        expr: kleeblatt_alarm{name="token_keys_unreadable"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read a key file for JSON Web Tokens"
          description: The node keeps the old keys, but cannot restart. Restore the file, and check the job that downloads it.
      - alert: KleeblattReloadFailed
        expr: kleeblatt_alarm{name="reload_failed"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The new configuration of {{ $labels.instance }} has a mistake"
          description: The node goes on with the one that it had. Correct the file, and reload the node.
      - alert: KleeblattClockAhead
        expr: kleeblatt_alarm{name="clock_ahead"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of other nodes are ahead of {{ $labels.instance }} ({{ $value }})"
          description: Set the clocks of those machines by NTP.
      - alert: KleeblattSettingsDiffer
        expr: kleeblatt_alarm{name="settings_differ"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Other nodes have other settings than {{ $labels.instance }} ({{ $value }})"
          description: Give all nodes the same settings, and reload them.

  # What no node can say of itself.
  - name: kleeblatt-monitoring
    rules:
      - alert: KleeblattDown
        expr: up{job="kleeblatt"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: The node, its machine or the way from here to there is down. The other nodes tell which.
      - alert: KleeblattAbsent
        expr: absent(up{job="kleeblatt"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no node of kleeblatt to ask
          description: No target of the job kleeblatt is known, so none of these rules can warn.
      - alert: KleeblattNotReady
        expr: kleeblatt_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has taken no clients for 5 minutes"
          description: The answer of /readyz says why.
      - alert: KleeblattRestarts
        expr: changes(process_start_time_seconds{job="kleeblatt"}[15m]) > 2
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in 15 minutes"
          description: Read the end of the log of each run.
