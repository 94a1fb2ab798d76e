package node

import (
	"runtime/metrics"
	"time"

	"kleeblatt/internal/admin"
	"kleeblatt/internal/alarm"
	"kleeblatt/internal/timeline"
)

// An operator who looks at the node's page wants to know what has happened before. The watch writes it down at
// each look: a measurement every few seconds, and in words what is notable (package history).

// record is what the watch has written down. The watch's lock guards it.
type record struct {
	past   timeline.Timeline
	ready  string        // whether clients are welcome, as last written down
	looked chan struct{} // closed at the next look; nil: nobody waits for it
}

// look writes down what is new since the look before, and wakes the pages.
func (r *record) look(before, now *alarm.Facts, ready *readiness, began, ended []alarm.Alarm) {
	note := func(kind timeline.Kind, text string) { r.note(now.Now, kind, text) }
	reason := ready.reason
	if reason == reasonReady {
		reason = ""
	}
	if text := admin.Readiness(ready.ready, reason); text != r.ready {
		r.ready = text
		note(timeline.Info, text)
	}
	for _, text := range nodeNews(before.Nodes, now.Nodes) {
		note(timeline.Info, text)
	}
	for _, a := range began {
		kind := timeline.Warning
		if a.Severity == alarm.Critical {
			kind = timeline.Critical
		}
		note(kind, a.Text)
	}
	for _, a := range ended {
		note(timeline.Resolved, "resolved after "+alarm.Duration(now.Now.Sub(a.Since))+": "+a.Text)
	}
	if r.looked != nil {
		close(r.looked)
		r.looked = nil
	}
}

func (r *record) note(at time.Time, kind timeline.Kind, text string) {
	r.past.AddEvent(timeline.Event{At: at.UnixMilli(), Kind: kind, Text: text})
}

// nodeNews says which nodes have come and gone, where no alarm tells of it.
func nodeNews(before, now []alarm.Node) (texts []string) {
	was := map[string]alarm.State{}
	for i := range before {
		was[before[i].Name] = before[i].State
	}
	for i := range now {
		n := &now[i]
		old, known := was[n.Name]
		troubled := known && (old == alarm.CutOff || old == alarm.Crashed) // then an alarm ends
		switch {
		case known && old == n.State:
		case n.State == alarm.Reached && !troubled:
			texts = append(texts, "node "+n.Name+" is reachable")
		case n.State == alarm.Left && known:
			texts = append(texts, "node "+n.Name+" shut down gracefully")
		case n.State == alarm.Forgotten && known:
			texts = append(texts, "node "+n.Name+" is forgotten: it is considered permanently lost")
		}
	}
	return texts
}

// measure writes down what the node has counted.
func (n *Node) measure() {
	c := n.Counters()
	now := timeline.Counters{
		At: time.Now().UnixMilli(), Events: c.Events, Calls: c.Calls, Sessions: c.Sessions, Memory: memoryInUse(),
		CallBounds: c.CallTimes.Bounds, CallTimes: c.CallTimes.Counts,
	}
	for _, lost := range [][]admin.Count{c.Dropped, c.Lost} {
		for _, x := range lost {
			now.Dropped += x.Value
		}
	}
	n.watch.mu.Lock()
	defer n.watch.mu.Unlock()
	n.watch.record.past.Sample(now)
}

// memoryInUse is what the process has of the system.
func memoryInUse() uint64 {
	read := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(read)
	return read[0].Value.Uint64() - read[1].Value.Uint64()
}

// Look implements admin.Source.
func (n *Node) Look() admin.Look {
	w := &n.watch
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.record.looked == nil {
		w.record.looked = make(chan struct{})
	}
	return admin.Look{At: w.facts.Now, Nodes: w.facts.Nodes, Past: w.record.past.Snapshot(), Next: w.record.looked}
}
