package integration

import (
	"fmt"
	"testing"
	"time"
)

// The client leaves just before its next position, so its last one is as old as it can be.
func TestResumeWithAnOldLargePosition(t *testing.T) {
	for name, test := range map[string]struct {
		publishingNode string
		absence        time.Duration
	}{
		"within resume_grace, from a node without viewers": {"b", 30 * time.Second},
		"after resume_grace, from a node with viewers":     {"a", 48 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b", "c")
			viewer := w.subscriber("a", "chat")
			writer := &oncePublisher{w: w}
			writer.connect(test.publishingNode)
			write := func(n int) {
				writer.sequence = fmt.Sprint(onceSequenceName, n)
				writer.publish("chat", n)
			}

			for n := 1; n <= 257; n++ {
				write(n)
			}
			w.Advance(27 * time.Second)
			if len(viewer.seen) == 0 {
				t.Fatal("the viewer has got another large position within 27 s")
			}

			viewer.close()
			write(258)
			w.Advance(test.absence)
			viewer.connect("c")
			write(10)
			write(257)
			w.Advance(time.Second)

			viewer.has(count(1, 258))
		})
	}
}
