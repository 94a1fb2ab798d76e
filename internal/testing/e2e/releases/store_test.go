//go:build unix

package releases

import (
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// TestReleaseWithoutStoreIsNoticed opens a data directory in which release 0.2, which ignores the
// store, has run after a later release.
func TestReleaseWithoutStoreIsNoticed(t *testing.T) {
	t.Parallel()
	c := e2e.NewCluster(t, 1)
	p := c.Nodes[0]
	common := p.Flags
	setRealm := func(realm string) { p.Flags = slices.Concat(common, []string{"--realm", realm}) }
	connect := func() *client.Client { return e2e.Connect(t, client.Config{NoReconnect: true}, p.WS()) }

	setRealm("realm1")
	upgradeFrom(c, e2e.ReleaseOf("0.2"), "ignored-store", nil, func() {
		setRealm(e2e.DurableRealm)
		c.RestartAllWith(e2e.ReleaseOf("0.3").Program)
		e2e.RetainFor(t, connect(), "com.stored", 0)

		setRealm("realm1")
		c.RestartAllWith(e2e.ReleaseOf("0.2").Program)
		e2e.RetainFor(t, connect(), "com.volatile", 0)
	})
	list, err := e2e.Call(t, connect(), wamp.ProcedureRetainedList)
	if err != nil || !strings.Contains(list, "com.stored") || strings.Contains(list, "com.volatile") {
		t.Errorf("the retained events are %s (error %v), want only com.stored", list, err)
	}
	if n := p.Metric("kleeblatt_store_set_aside_total", ""); n != 0 {
		t.Errorf("the store was set aside %v times, want never", n)
	}

	const missedChanges = "the store may have missed changes"
	stopAndExpect := func(warning string, want bool) {
		t.Helper()
		p.Stop()
		if got := strings.Contains(p.Log.String(), warning); got != want {
			t.Errorf("the log has %q: %v, want %v", warning, got, want)
		}
	}
	stopAndExpect(missedChanges, true)
	c.StartAllWith(e2e.Build)
	stopAndExpect(missedChanges, false)

	setRealm(e2e.MemoryRealm)
	c.StartAllWith(e2e.Build)
	stopAndExpect("the store is neither loaded nor updated", true)
	setRealm(e2e.DurableRealm)
	c.StartAllWith(e2e.Build)
	stopAndExpect(missedChanges, true)
}
