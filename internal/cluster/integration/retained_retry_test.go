package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode/simtest"
)

// With a new version, a page that has begun with the second value would go back to the first.
func TestRetryIsOlderThanTheValueThatFollowedIt(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, func(string, *config.Limits) {}, "a", "b", "c")
	publishBoth := func(node int) {
		publisher := w.Join(node, "realm1")
		for n := 1; n <= 2; n++ {
			publisher.Must("[17,", `[16,%d,{"acknowledge":true,"x_retain_required":true,"x_once":["s",%[1]d]},"t"]`, n)
			w.Advance(time.Second)
		}
	}
	publishBoth(0)

	// This page has got the second value in an earlier session, so its node does not know that.
	page := w.Join(2, "realm1")
	page.Must("[33,", `[32,1,{"x_corrections":true},"t"]`)
	w.Advance(time.Second)
	stored := versionsIn(w.Join(0, "realm1").Request(`[32,1,{"get_retained":true,"x_corrections":true},"t"]`))

	publishBoth(1)

	retried := versionsIn(page.Take())
	if len(stored) != 1 || len(retried) == 0 || retried[0] >= stored[0] {
		t.Errorf("the retries have the versions %v, want the first below the stored %v", retried, stored)
	}
}

// A page takes an event that has the version of its value. So with equal versions, it would go back
// if a retained event has overtaken the earlier repeats.
func TestRepeatsOfOneMillisecondHaveAscendingVersions(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a")
	page := w.Join(0, "realm1")
	page.Must("[33,", `[32,1,{"x_corrections":true,"get_retained":true},"t"]`)
	publisher := w.Join(0, "realm1")
	w.Advance(time.Second)

	// The age is rounded, so a later publication can appear to be older.
	for n, age := range []int{100, 101, 101} {
		publisher.Send(fmt.Appendf(nil, `[16,%d,{"retain":true,"x_once":["s",%[1]d],"x_repeat":%d},"t"]`, n+1, age))
	}
	w.Advance(100 * time.Millisecond)

	versions := versionsIn(page.Take())
	if len(versions) != 3 || versions[0] >= versions[1] || versions[1] >= versions[2] {
		t.Errorf("three repeats have the versions %v, want ascending ones", versions)
	}
}

// A publisher has left node c without acknowledgements, and retries on the other side of a partition.
// A page on c has only the last value, and gets the retries when the partition heals.
func TestRetryFromTheOtherSideDoesNotTakeAPageBack(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		isResumed bool
		retries   int
	}{
		"new page":                 {retries: 3},
		"resumed page":             {retries: 3, isResumed: true},
		"publisher ends meanwhile": {retries: 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newExpiryWorld(t, 0, nil, "a", "b", "c")
			publishUpTo := func(node, last int) {
				publisher := w.Join(node, "realm1")
				for n := 1; n <= last; n++ {
					publisher.Send(fmt.Appendf(nil, `[16,%d,{"retain":true,"x_once":["s",%[1]d]},"t.1",["%[1]d"]]`, n))
					w.Advance(100 * time.Millisecond)
				}
			}

			// This subscriber makes the other side keep the events for node c.
			w.Join(2, "realm1").Request(`[32,1,{"x_keep":true},"t.1"]`)
			w.Advance(3 * time.Second)

			w.SetPartitioned(w.Nodes[2], true)
			publishUpTo(2, 3)
			publishUpTo(0, test.retries)

			page := &followingPage{world: w, versions: map[string]float64{}}
			page.join(2, "realm1")
			page.Send([]byte(`[32,3,{"x_keep":true},"kleeblatt.session.on_position"]`))
			page.Send([]byte(`[48,4,{},"kleeblatt.session.resume",[null,[],[]]]`))
			if test.isResumed {
				page.Send([]byte(`[32,5,{"x_keep":true,"x_corrections":true},"t.1"]`))
				w.Advance(3 * time.Second)
			}
			page.Send([]byte(`[32,6,{"x_keep":true,"x_corrections":true,"get_retained":true},"t.1"]`))
			w.Advance(3 * time.Second)

			w.SetPartitioned(w.Nodes[2], false)

			page.expectShown("3")
		})
	}
}

func versionsIn(messages string) (versions []uint64) {
	for line := range strings.Lines(messages) {
		var details struct {
			Version uint64 `json:"_ver"`
		}
		if json.Unmarshal([]byte(line), &[]any{nil, nil, nil, &details}) == nil && details.Version != 0 {
			versions = append(versions, details.Version)
		}
	}
	return versions
}
