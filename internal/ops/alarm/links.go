package alarm

import (
	"fmt"
	"slices"
	"time"
)

func detectSlowLinks(f, before *Facts, found func(condition)) {
	for _, n := range f.Nodes {
		var effect string
		switch i := slices.IndexFunc(before.Nodes, func(b Node) bool { return b.Name == n.Name }); {
		case i >= 0 && n.Dropped > before.Nodes[i].Dropped:
			effect = "events for that node are being dropped"
		case n.SlowLink && f.SaturatedWorkers == 0: // a saturated node fills its links by itself
			effect = "messages for that node are delayed"
		default:
			continue
		}
		found(condition{subject: n.Name, text: fmt.Sprintf("the link from %s to %s cannot keep up, so %s: it carries %d KB/s with a round trip of %.1f ms",
			f.Name, n.Name, effect, n.LinkBytesPerSecond/1000, float64(n.RoundTrip)/float64(time.Millisecond))})
	}
}
