package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestWithheldEventsAreNotResentWhileADiskFails(t *testing.T) {
	t.Parallel()
	const events, eventBytes = 10, 10_000
	w := newDiskWorld(t).with("a", "b")
	w.fill(w.node("b"))
	c := w.join(w.node("a"), 1, tenant)
	var withheld []publication
	for i := range events {
		withheld = append(withheld,
			c.begin(fmt.Sprint("app.room.", i%5), fmt.Sprint(i, strings.Repeat("x", eventBytes)), nil))
	}
	w.expectWithheld(withheld[0], time.Second)
	if sent := w.linkBytesDuring(3 * time.Second); sent > eventBytes {
		t.Errorf("%d bytes were sent in 3 s", sent)
	}
	w.disks["b"].Err = nil
	w.until("the disk has recovered", func() bool { return w.node("b").Cluster().Report().Storage.Err == nil })
	for _, p := range withheld {
		w.expectPublished(p, 300*time.Millisecond)
	}
}
