package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
)

// followJobs subscribes to one topic after the other, and unsubscribes again. Together they exceed
// smallBudget.
func followJobs(c *simtest.Tenant) {
	c.World.T.Helper()
	for i := range 2 * smallBudget / len(longURI) {
		got := c.Request(subscribeKept, fmt.Sprint(longURI, i))
		if !strings.HasPrefix(got, "[33,1,") {
			c.World.T.Fatalf("job %d is refused: %.200s", i, got[max(len(got)-200, 0):])
		}
		c.Must("[35,", `[34,2,%s`, strings.TrimPrefix(got, "[33,1,"))
	}
}

func TestLiveSubscriptionsTakePrecedenceOverGracePeriods(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const request = `[32,1,{},"com.%d"]`
	want := simtest.NewTenantWorld(t, smallBudgets, "a", "b").Join(1, "realm1").Fill("limits.tables_total", request)
	w := simtest.NewTenantWorld(t, smallBudgets, "a", "b")

	followJobs(w.Join(0, "realm1"))
	got := w.Join(1, "realm1").Fill("limits.tables_total", request)

	if got < want-1 {
		t.Errorf("%d subscriptions fit after the jobs, want %d as without them", got, want)
	}
}

func TestAbsentPageGetsItsEventsOrANoticeWhenGracePeriodsEndEarly(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for realmOfJobs, wantsEvent := range map[string]bool{"realm1": false, "tenant.a": true} {
		t.Run(realmOfJobs, func(t *testing.T) {
			w := &valueWorld{configWorld: &configWorld{TenantWorld: simtest.NewTenantWorld(t, smallBudgets, "a", "b")}}
			page := w.newResumingPage(1, "exact")
			page.Leave()

			followJobs(w.Join(0, realmOfJobs))
			w.Advance(4 * time.Second)
			w.Join(0, "realm1").Send([]byte(`[16,1,{},"switch",["missed"]]`))
			w.Advance(time.Second)
			page.resume(1)

			got := page.Take()
			if hasEvent := strings.Contains(got, `["missed"]`); hasEvent != wantsEvent {
				t.Errorf("the event is replayed: %v, want %v", hasEvent, wantsEvent)
			}
			if hasNotice := strings.Contains(got, `"reason"`); hasNotice == wantsEvent {
				t.Errorf("the page has a gap notice: %v, want %v: %s", hasNotice, !wantsEvent, got)
			}
		})
	}
}
