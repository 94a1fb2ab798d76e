package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
)

// holdMeeting retains an event in a new realm, clears it, and returns the limit that prevented the
// clear, or "".
func holdMeeting(w *simtest.TenantWorld, node, number int) string {
	w.T.Helper()
	if number%(maxTemplated/4) == 0 {
		w.Advance(time.Second)
	}
	c := w.Join(node, fmt.Sprint("tenant.", number))
	defer c.Leave()
	c.Must("[17,", `[16,1,%s,"t",["slide"]]`, retainAndAck)
	return clearTopic(w, node, fmt.Sprint("tenant.", number))
}

func clearTopic(w *simtest.TenantWorld, node int, realm string) (refusal string) {
	n := w.Nodes[node]
	n.Later(0, func() {
		if limit := n.Cluster().ClearRetained(realm, "t", 0); limit != route.NoLimit {
			refusal = limit.String()
		}
	})
	w.Run()
	return refusal
}

func expectTombstones(w *simtest.TenantWorld, node, want int) {
	w.T.Helper()
	if s := w.Nodes[node].Cluster().Retention().Stats(); s.Tombstones != want || s.Events != 0 {
		w.T.Errorf("%s has %d tombstones and %d events, want %d and none",
			w.Nodes[node].Name(), s.Tombstones, s.Events, want)
	}
}

func TestClearedRealmsAreFreedAndStayCleared(t *testing.T) {
	t.Parallel()
	const meetings = 2 * maxTemplated
	w := newDurableWorld(t)
	w.change = func(c *simnode.Config) { c.TokenLifetimes = nil } // admits anonymous clients to tenant.*
	w.start("a", "b", "c")
	w.publish("c", "tenant.0", `,"retain":true`, "t", "outdated")
	w.publish("c", "tenant.1", `,"retain":true`, "t", "outdated")
	w.stop("c")
	for i := range meetings {
		if refusal := holdMeeting(w.TenantWorld, w.running[w.names()[i%2]], i); refusal != "" {
			t.Fatalf("meeting %d was refused, although the earlier realms were cleared: %s", i, refusal)
		}
	}
	w.stop("a", "b")
	w.start("a", "d") // one loads the tombstones from its disk, and one gets them from its peer
	for _, name := range w.names() {
		if open, _ := w.node(name).Realms().Templated(); open != 0 {
			t.Errorf("%s has %d open realms", name, open)
		}
	}
	w.Join(w.running["a"], "tenant.1") // one realm is open when its old event arrives, and the other is closed
	w.start("c")
	for _, name := range w.names() {
		expectTombstones(w.TenantWorld, w.running[name], meetings)
		w.expectAlarms(name, "")
	}

	w.publish("d", "tenant.0", `,"retain":true`, "t", "again")
	w.Advance(30 * time.Second)
	w.Join(w.running["a"], "tenant.0").Must("again", `[32,1,{"get_retained":true},"t"]`)
}

func TestTombstonesOfClosedRealmsAreBounded(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, smallBudgets, "a")
	const most = smallBudget / 2 / 3072 // a tombstone takes 1 KB, and its realm 2 KB
	for i := range most + 1 {           // these leave the tombstones of expired events
		c := w.Join(0, fmt.Sprint("tenant.expired", i))
		c.Must("[17,", `[16,1,{"acknowledge":true,"retain":true,"x_retain_for":1000},"t",[1]]`)
		c.Leave()
		if i%(maxTemplated/4) == 0 {
			w.Advance(time.Second)
		}
	}
	w.Advance(15 * time.Second)
	if s := w.Nodes[0].Cluster().Retention().Stats(); s.Events != 0 || s.Tombstones > most || s.Tombstones < most/2 {
		t.Fatalf("%d events and %d tombstones are left", s.Events, s.Tombstones)
	}
	for i := 0; ; i++ {
		if refusal := holdMeeting(w, 0, i); refusal != "" || i > most {
			if !strings.Contains(refusal, "retained_tombstones") || i < most/2 {
				t.Errorf("clear %d returns %q", i, refusal)
			}
			break
		}
	}
	if refusal := clearTopic(w, 0, "realm1"); refusal != "" {
		t.Errorf("a configured realm cannot be cleared: %s", refusal)
	}
}

func TestReloadReleasesTombstonesOfClosedRealms(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a")
	holdMeeting(w, 0, 0)
	w.Advance(15 * time.Second)
	expectOpen(w, 0)
	reloadRealms(w, 0, route.RealmConfig{Name: "tenant.*"})
	w.Advance(time.Second)
	expectTombstones(w, 0, 1)
	reloadRealms(w, 0)
	w.Advance(time.Second)
	expectTombstones(w, 0, 0)
}
