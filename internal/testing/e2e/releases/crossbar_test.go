//go:build linux

package releases

import (
	"fmt"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// In a realm like Crossbar, the ids of single registrations depend on their callees. Calls must
// work between the two releases, in both directions.
func TestCallsBesideLastReleaseInCrossbarRealm(t *testing.T) {
	c := e2e.NewCluster(t, 2, "--realm", "shop,like=crossbar,barrier=10s")
	c.Nodes[0].Program = e2e.LastRelease.Program
	for _, p := range c.Nodes {
		p.Start()
	}
	c.AwaitMesh()

	for i, p := range c.Nodes {
		procedure := "com.shop." + p.Name
		e2e.Register(t, e2e.Connect(t, client.Config{Realm: "shop"}, p.WS()), procedure, wamp.Single, p.Name)

		got, err := e2e.Call(t, e2e.Connect(t, client.Config{Realm: "shop"}, c.Nodes[1-i].WS()), procedure)
		if want := fmt.Sprintf("[%q]", p.Name); err != nil || got != want {
			t.Errorf("calling %s from the other node: got %s and the error %v, want %s", procedure, got, err, want)
		}
	}
}
