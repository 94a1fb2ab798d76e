package scaffold

import (
	"net/netip"
	"os"
	"testing"
)

// The manual shows the nginx configuration that init writes for the manual's addresses.
func TestManualShowsTheNginxConfiguration(t *testing.T) {
	hosts := []netip.Addr{
		netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3"),
	}
	nodes, err := placeNodes(Options{Hosts: hosts, Port: 8080, GossipPort: 7946, AdminPort: 9090})
	if err != nil {
		t.Fatal(err)
	}
	example, err := os.ReadFile("../../../docs/examples/proxies/nginx.conf")
	if err != nil {
		t.Fatal(err)
	}
	if conf := renderNginx(clientAddresses(nodes), "app.example"); conf != nginxTemplate || string(example) != conf {
		t.Errorf("docs/examples/proxies/nginx.conf and nginx.conf must both have this text:\n%s", conf)
	}
}
