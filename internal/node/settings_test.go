package node

import (
	"testing"
	"time"

	"kleeblatt/internal/alarm"
)

// A node whose clock is ahead is an alarm at the others until somebody sets it.
func TestClockAhead(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a", "b")
	a := w.nodes[0]
	var list alarm.List
	for _, ahead := range []time.Duration{0, 5 * time.Minute, 0} {
		w.skew = map[string]time.Duration{"b": ahead}
		a.executors[0].deliver(mail{kind: mailDo, do: func() { a.executors[0].cluster.compareSettings(true) }})
		w.advance(time.Second)
		now := time.UnixMilli(a.world.wall())
		list.Look(alarm.Facts{Now: now, Name: "a", Nodes: a.executors[0].cluster.watched(now)})
		var texts []string
		for _, x := range list.Alarms() {
			texts = append(texts, x.Name+": "+x.Text)
		}
		switch {
		case ahead == 0 && len(texts) > 0:
			t.Errorf("the clocks agree, and there are alarms: %q", texts)
		case ahead > 0 && (len(texts) != 1 || texts[0] != "clock_ahead: the clock of node b is 5 min ahead of this node's"):
			t.Errorf("the clock of b is %v ahead, and the alarms are %q", ahead, texts)
		}
	}
}
