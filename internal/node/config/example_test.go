package config_test

import (
	"fmt"

	"kleeblatt/internal/node/config"
)

// Parse reports all mistakes at once, each with its remedy.
func ExampleParse() {
	_, err := config.Parse([]string{"--slow-consumer", "wait", "--gossip", "10.0.0.1:7946", "--relam", "bank"})
	fmt.Println(err)
	// Output:
	// 3 problems:
	//   --relam: unknown flag; did you mean --realm?
	//   --slow-consumer: "wait" is not one of disconnect, drop
	//   --gossip: any node that can reach 10.0.0.1:7946 could join the cluster: set cluster_key or --cluster-key-file FILE, or allow it with --insecure
}
