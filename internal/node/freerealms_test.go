package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/admin"
	"kleeblatt/internal/worker"
)

func (w *tenantWorld) expectOpen(want int) {
	w.t.Helper()
	for _, n := range w.nodes {
		if open, _ := n.realms.Templated(); open != want {
			w.t.Fatalf("%s has %d templated realms, want %d", n.name, open, want)
		}
	}
}

func TestUnusedRealmsAreFreed(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, nil, "a", "b")
	w.join(1, "tenant.session")
	for i := range simOnDemand - 1 {
		c := w.join(0, fmt.Sprint("tenant.", i))
		c.must("[33,", `[32,1,{"match":"prefix"},""]`)
		c.must("[65,", `[64,2,{},"p"]`)
		if i == 0 {
			c.must("[17,", `[16,3,%s,"t",["stored"]]`, retainAndAck)
		}
		c.leave()
	}
	if _, response := w.hello(1, "tenant.new"); !strings.Contains(response, "limits.realms") {
		t.Fatalf("above the limit: %s", response)
	}
	w.advance(2 * time.Second)
	w.expectOpen(2)
	w.join(1, "tenant.0").must("stored", `[32,1,{"get_retained":true},"t"]`)

	// A realm that reuses an index starts empty and routes.
	subscriber, publisher := w.join(1, "tenant.new"), w.join(0, "tenant.new")
	subscriber.must("[33,", `[32,1,{},"t"]`)
	publisher.must("no_such_procedure", `[48,1,{},"p"]`)
	publisher.must("[2]]", `[48,2,{},"wamp.session.count"]`)
	publisher.must("[17,", `[16,3,{"acknowledge":true},"t",["live"]]`)
	if got := subscriber.take(); !strings.Contains(got, "live") {
		t.Errorf("the subscriber got %q", got)
	}
	var c admin.Counters
	countRealms(&c, w.nodes[0].realms.All(), new([worker.RealmsCounted + 1]worker.RealmStats))
	if len(c.RealmSessions) != 4 {
		t.Errorf("the metrics list %v", c.RealmSessions)
	}

	subscriber.leave()
	publisher.leave()
	w.advance(time.Duration(realmIdleTime + 2*realmSweepEvery))
	w.expectOpen(2)
}

// Both sides of a partition may fill the limit. Afterwards each node has to route in the other's realms.
func TestRealmsOfPeersAreOpenedAboveTheLimit(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, nil, "a", "b")
	w.hold("a", "b")
	w.hold("b", "a")
	for i := range simOnDemand {
		w.join(0, fmt.Sprint("tenant.a", i))
	}
	w.join(1, "tenant.b").must("[33,", `[32,1,{},"t"]`)
	w.release("a", "b")
	w.release("b", "a")
	w.advance(time.Second)
	w.join(0, "tenant.b").must(`"exact":[`, `[48,1,{},"wamp.subscription.list"]`)
	w.expectOpen(simOnDemand + 1)
}

func TestRealmOfHiddenNodeStaysUntilItsSessionsEnd(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, nil, "a", "b")
	w.join(1, "tenant.b").must("[65,", `[64,1,{},"p"]`)
	w.kill(w.nodes[1])
	w.member(w.nodes[0], w.nodes[1], false)
	w.advance(defaultLeaveGrace - 5*time.Second)
	w.expectOpen(1)
	w.advance(30 * time.Second)
	if open, _ := w.nodes[0].realms.Templated(); open != 0 || w.nodes[0].realms.Tables.Used() != 0 {
		t.Errorf("%d realms and %d bytes are left", open, w.nodes[0].realms.Tables.Used())
	}
}
