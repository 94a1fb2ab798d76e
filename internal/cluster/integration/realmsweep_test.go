package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/simnode/simtest"
)

func expectOpen(w *simtest.TenantWorld, want int) {
	w.T.Helper()
	for _, n := range w.Nodes {
		if open, _ := n.Realms().Templated(); open != want {
			w.T.Fatalf("%s has %d templated realms, want %d", n.Name(), open, want)
		}
	}
}

func TestUnusedRealmsAreFreed(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b")
	w.Join(1, "tenant.session")
	for i := range maxTemplated - 1 {
		c := w.Join(0, fmt.Sprint("tenant.", i))
		c.Must("[33,", `[32,1,{"match":"prefix"},""]`)
		c.Must("[65,", `[64,2,{},"p"]`)
		if i == 0 {
			c.Must("[17,", `[16,3,%s,"t",["stored"]]`, retainAndAck)
		}
		c.Leave()
	}
	if _, response := w.Hello(1, "tenant.new"); !strings.Contains(response, "limits.realms") {
		t.Fatalf("above the limit: %s", response)
	}
	w.Advance(2 * time.Second)
	expectOpen(w, 2)
	w.Join(1, "tenant.0").Must("stored", `[32,1,{"get_retained":true},"t"]`)

	// A realm that reuses an index starts empty and routes.
	subscriber := w.Join(1, "tenant.new")
	publisher := w.Join(0, "tenant.new")
	subscriber.Must("[33,", `[32,1,{},"t"]`)
	publisher.Must("no_such_procedure", `[48,1,{},"p"]`)
	publisher.Must("[2]]", `[48,2,{},"wamp.session.count"]`)
	publisher.Must("[17,", `[16,3,{"acknowledge":true},"t",["live"]]`)
	if got := subscriber.Take(); !strings.Contains(got, "live") {
		t.Errorf("the subscriber got %q", got)
	}
	listed := scrape.Values(string(w.Nodes[0].Sample().Metrics()), "kleeblatt_realm_sessions")
	if len(listed) != 4 {
		t.Errorf("the metrics list %v", listed)
	}

	subscriber.Leave()
	publisher.Leave()
	w.Advance(time.Duration(cluster.RealmIdleTime + 2*cluster.RealmSweepEvery))
	expectOpen(w, 2)
}

// Both sides of a partition may fill the limit. Afterwards each node has to route in the other's
// realms.
func TestRealmsOfPeersAreOpenedAboveTheLimit(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b")
	w.Hold("a", "b")
	w.Hold("b", "a")
	for i := range maxTemplated {
		w.Join(0, fmt.Sprint("tenant.a", i))
	}
	w.Join(1, "tenant.b").Must("[33,", `[32,1,{"x_barrier":0},"t"]`)
	w.Release("a", "b")
	w.Release("b", "a")
	w.Advance(time.Second)
	w.Join(0, "tenant.b").Must(`"exact":[`, `[48,1,{},"wamp.subscription.list"]`)
	expectOpen(w, maxTemplated+1)
}

func TestRealmOfHiddenNodeStaysUntilItsSessionsEnd(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b")
	w.Join(1, "tenant.b").Must("[65,", `[64,1,{},"p"]`)
	w.Kill(w.Nodes[1])
	w.SetMember(w.Nodes[0], w.Nodes[1], false)
	w.Advance(cluster.DefaultLeaveGrace - 5*time.Second)
	expectOpen(w, 1)
	w.Advance(30 * time.Second)
	if open, _ := w.Nodes[0].Realms().Templated(); open != 0 || w.Nodes[0].Realms().Tables.Used() != 0 {
		t.Errorf("%d realms and %d bytes are left", open, w.Nodes[0].Realms().Tables.Used())
	}
}
