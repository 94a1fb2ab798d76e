package node

import (
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
)

func TestTransportGetsOnlyAnExplicitAddressLimit(t *testing.T) {
	for flags, want := range map[string]int{
		"": 0, "--limit-connections-per-address 4096": 4096, "--limit-connections-per-address 0": -1,
	} {
		c, err := config.ParseEmbedded(nil, "", strings.Fields(flags))
		if err != nil {
			t.Fatalf("parse %q: %v", flags, err)
		}

		if got := transportAddressLimit(&c); got != want {
			t.Errorf("with the flags %q, the transport gets the limit %d, want %d", flags, got, want)
		}
	}
}
