package baseline

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/degrade"
	"kleeblatt/internal/testing/ports"
)

// With --log and --log-advertise, peers reach a node's Raft port through the
// proxy in front of it.
func TestLogBehindProxy(t *testing.T) {
	t.Parallel()
	behind := ports.Address(t)
	p, err := degrade.Listen(degrade.Options{
		Profile: degrade.Profile{Delay: time.Millisecond}, Pairs: []degrade.Pair{{Listen: "127.0.0.1:0", To: behind}},
	})
	if err != nil {
		t.Fatal(err)
	}
	go p.Serve(t.Context())
	l := newLab(t, Config{Tables: "raft-lan", Voters: 3}, 2)
	l.conf.Log, l.conf.Told = behind, p.Addr(0)
	l.add()
	l.voters(0, 3)
	l.expectEvent(2, 1, "behind.a.proxy")
	if !slices.ContainsFunc(l.servers(0), func(s server) bool { return s.name == "n2" && s.addr == p.Addr(0) }) {
		t.Errorf("servers: %+v", l.servers(0))
	}
	if s := p.Stats(); s[degrade.There].Bytes == 0 {
		t.Error("no traffic passed through the proxy")
	}
}

func TestLogAddress(t *testing.T) {
	for _, c := range []struct{ log, advertised, gossip, want string }{
		{"", "", "127.0.0.1:7946", "127.0.0.1:0"},
		{"", "", ":7946", ""},
		{":700", "", "127.0.0.1:7946", ""},
		{":700", "10.0.0.1:7", ":7946", ":700"},
		{":700", ":7", ":7946", ""},
		{"127.0.0.1:700", "", ":7946", "127.0.0.1:700"},
		{"", "10.0.0.1:7", "127.0.0.1:7946", "127.0.0.1:0"},
	} {
		got, err := (&Config{Log: c.log, Told: c.advertised}).logAddress(c.gossip)
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestParseFlags(t *testing.T) {
	c := Config{Voters: 3}
	rest, err := c.parseFlags([]string{
		"--name", "a", "--log=:700", "--log-advertise", "b:7", "--log-level", "warn", "--voters", "5",
	})
	if err != nil || c.Log != ":700" || c.Told != "b:7" || c.Voters != 5 ||
		!slices.Equal(rest, []string{"--name", "a", "--log-level", "warn"}) {
		t.Errorf("%+v, remaining arguments %q, %v", c, rest, err)
	}
	if _, err := c.parseFlags([]string{"--log"}); err == nil {
		t.Error("a flag without a value was accepted")
	}
}
