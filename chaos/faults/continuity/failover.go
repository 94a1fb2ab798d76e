package continuity

import (
	"slices"
	"time"

	"kleeblatt/chaos/lab/figure"
)

// Cause is why a subscriber changed sessions.
type Cause string

const (
	Restarted Cause = "restarted" // a planned move, because its node drained
	Killed    Cause = "killed"    // its node was killed, in a scene without other node faults
	Away      Cause = "away"      // it reached no node for a while
	Other     Cause = "other"     // any other fault
)

// Changes summarizes the session changes of one kind of subscriber for one cause.
type Changes struct {
	Kind     Kind  `json:"client"`
	Cause    Cause `json:"cause"`
	Count    int   `json:"count"`
	Complete int   `json:"complete"`
	Late     int   `json:"late_events"` // replayed
	// until it had resumed, from the loss of its session or the return of its network
	All figure.Figure `json:"all_events"`
	// First equals All, because a client reports a resume only after the replay.
	First figure.Figure `json:"first_event"`
}

// changes measures the failovers of all subscribers. The figures are for information; no rule
// depends on them.
func (l *ledger) changes() (all []*Changes) {
	for _, kind := range []Kind{Go, JavaScript, Python} {
		for _, cause := range []Cause{Restarted, Killed, Away, Other} {
			all = append(all, &Changes{Kind: kind, Cause: cause})
		}
	}
	for _, a := range l.clients[len(l.publishers):] {
		var lostAt time.Duration
		for _, e := range a.history {
			if e.Type == recordLost && lostAt == 0 {
				lostAt = e.at
			}
			if e.Type != recordConnected {
				continue
			}
			if s := l.sceneAt(e.at); s != nil {
				cause, began := s.causeOf(a.Client, lostAt, e.at)
				x := all[slices.IndexFunc(all, func(x *Changes) bool { return x.Kind == a.kind && x.Cause == cause })]
				x.Count++
				x.Late += e.Replayed
				x.First.Add(e.at - began)
				x.All.Add(e.at - began)
				if e.Complete {
					x.Complete++
				}
			}
			lostAt = 0
		}
	}
	return slices.DeleteFunc(all, func(x *Changes) bool { return x.Count == 0 })
}

// causeOf classifies a session change, and returns the time from which the client could have
// resumed.
func (s *scene) causeOf(client int, lostAt, connectedAt time.Duration) (Cause, time.Duration) {
	if lostAt == 0 {
		return Restarted, connectedAt
	}
	for _, f := range s.faults {
		end := s.began + rest + f.at + f.duration
		if f.everyNode && slices.Contains(f.clients, client) && lostAt <= end && end <= connectedAt {
			return Away, end
		}
	}
	if s.kind == sceneKill {
		return Killed, lostAt
	}
	return Other, lostAt
}
