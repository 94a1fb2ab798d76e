package integration

import (
	"encoding/json"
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
