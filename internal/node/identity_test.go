package node

import (
	"errors"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
)

func TestReloadRefusesAnIdentityThatWouldDiscardTheStore(t *testing.T) {
	t.Parallel()
	const (
		durable  = "realms: [realm1]\n"
		template = "realms: [tenant.*]\n"
		added    = "realms: {realm1: {durable: no}, shop: {}}\n"
		inMemory = "realms: {realm1: {durable: no}}\n"
	)
	secrets := strings.NewReplacer("$A", strings.Repeat("a", 32), "$B", strings.Repeat("b", 32),
		"$C", strings.Repeat("c", 32))

	for _, c := range []struct {
		name, before, after string
		isRefused           bool
	}{
		{
			"another identity", durable + "cluster_key: $A\nidentity: $B", durable + "cluster_key: $A\nidentity: $C",
			true,
		},
		{"a removed identity", durable + "cluster_key: $A\nidentity: $B", durable + "cluster_key: $A", true},
		{"an added identity", durable + "cluster_key: $A", durable + "cluster_key: $A\nidentity: $B", true},
		{"another key without an identity", durable + "cluster_key: $A", durable + "cluster_key: $B", true},
		{"a durable template", template + "identity: $A", template + "identity: $B", true},
		{"a new durable realm", inMemory + "identity: $A", added + "identity: $B", true},

		{"a rotation", durable + "cluster_key: $A", durable + "cluster_key: [$B, $A]\nidentity: $A", false},
		{"another key", durable + "cluster_key: $A\nidentity: $B", durable + "cluster_key: $C\nidentity: $B", false},
		{"no durable realm", inMemory + "identity: $A", inMemory + "identity: $B", false},
		{"the first identity", durable, durable + "identity: $A", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			data := "data: " + t.TempDir() + "\n"
			n := runCluster(t, 1, "--config", configFile(t, data+secrets.Replace(c.before)))[0]
			keys := n.clusterKeys.Load()

			cfg, err := config.Parse([]string{"--config", configFile(t, data+secrets.Replace(c.after))})
			if err != nil {
				t.Fatal(err)
			}
			err = n.Reload(&cfg)

			switch {
			case !c.isRefused && err != nil:
				t.Errorf("the reload has failed: %v", err)
			case c.isRefused && !errors.Is(err, errIdentityChanged):
				t.Errorf("the reload has returned %v, want a refusal of the identity", err)
			case c.isRefused && n.clusterKeys.Load() != keys:
				t.Error("the refused reload has changed the cluster keys")
			}
		})
	}
}
