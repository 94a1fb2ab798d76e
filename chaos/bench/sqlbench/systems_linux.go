package main

import (
	"fmt"
	"log"
	"os/exec"
)

// system describes a server. Its texts have the placeholders {name}, {dir}, {port}, {gossip},
// {link}, {seed} and {database}.
type system struct {
	name              string
	command           []string // followed by the path of the configuration
	config, schema    string
	publish           string // the start of a statement that publishes the column payload
	path, subprotocol string
	subscribe         [][2]string // requests, each with a part of its response
}

// kleeblatt takes the schema from the binary, which may be an earlier release.
func kleeblatt(binary string) system {
	schema, err := exec.Command(binary, "postgres-schema").Output()
	if err != nil {
		log.Fatalf("%s postgres-schema: %v", binary, err)
	}
	return system{
		name: "kleeblatt", command: []string{binary, "serve", "--config"}, schema: string(schema),
		config: `
name: {name}
data: {dir}
listen: ["ws://127.0.0.1:{port}/ws"]
gossip: 127.0.0.1:{gossip}
link: 127.0.0.1:{link}
join: ["127.0.0.1:{seed}"]
admin: off
postgres: {url: "{database}"}
`,
		publish: "SELECT count(kleeblatt.publish('news', jsonb_build_array(payload)))",
		path:    "/ws", subprotocol: "wamp.2.json",
		subscribe: [][2]string{
			{`[1,"realm1",{"roles":{"subscriber":{}}}]`, "[2,"}, {`[32,1,{"x_barrier":3000},"news"]`, "[33,"},
		},
	}
}

func centrifugo(binary string, isTuned bool) system {
	s := system{
		name:    "Centrifugo, defaults",
		command: []string{binary, "--config"},
		schema:  "CREATE TABLE outbox (id bigserial PRIMARY KEY, method text NOT NULL, payload jsonb NOT NULL, partition integer NOT NULL DEFAULT 0);",
		publish: "INSERT INTO outbox (method, payload) SELECT 'publish', jsonb_build_object('channel', 'news', 'data', payload)",
		path:    "/connection/websocket",
		subscribe: [][2]string{
			{`{"id":1,"connect":{}}`, `"connect"`}, {`{"id":2,"subscribe":{"channel":"news"}}`, `"subscribe"`},
		},
	}
	tuning := ""
	if isTuned {
		s.name = "Centrifugo, NOTIFY, batches of 500"
		tuning = ", partition_select_limit: 500, partition_notification_channel: outbox"
		s.schema += `CREATE FUNCTION wake() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NOTIFY outbox, '0'; RETURN NULL; END $$;
			CREATE TRIGGER wake AFTER INSERT ON outbox EXECUTE FUNCTION wake()`
	}
	s.config = fmt.Sprintf(`
usage_stats: {disabled: true}
http_server: {address: 127.0.0.1, port: {port}}
websocket: {write_timeout: 20s}
client: {insecure: true, queue_max_size: 100000000, ping_interval: 1h}
consumers:
  - {name: outbox, enabled: true, type: postgresql, postgresql: {dsn: "{database}", outbox_table_name: outbox%s}}
`, tuning)
	return s
}
