package scenario

import (
	"slices"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/stats"
)

// The further kinds of probes of a run with a slow node.
const (
	awaitedRequest   = "awaited SUBSCRIBE"
	healthyNodeEvent = "events from a healthy node"
	slowNodeEvent    = "events from the slow node"
)

// awaitingClients is the number of clients that make awaited requests: one per healthy node.
const awaitingClients = 2

// slowLog holds the observations of a slowRun, and turns them into raw rows.
type slowLog struct {
	seconds     float64 // of the fault, which begins at time 0
	slow        int
	firstLeader int // -1 for a system without one
	leaders     []leaderChange
	probes      []*probe
}

type leaderChange struct {
	at     float64
	leader int
}

// sawLeader records the leader if it has changed. It ignores -1, which means an election.
func (l *slowLog) sawLeader(leader int, at float64) {
	current := l.firstLeader
	if len(l.leaders) > 0 {
		current = l.leaders[len(l.leaders)-1].leader
	}
	if leader >= 0 && leader != current {
		l.leaders = append(l.leaders, leaderChange{at, leader})
	}
}

// deposedAt returns the time from which a slow leader has been replaced for good.
func (l *slowLog) deposedAt() (at float64, isDeposed bool) {
	if l.firstLeader != l.slow {
		return 0, false
	}

	for _, change := range l.leaders {
		if change.leader == l.slow {
			isDeposed = false
		} else if !isDeposed {
			at = change.at
			isDeposed = true
		}
	}
	return at, isDeposed
}

// rows returns the figures, followed by the changes of the leader and the probes.
func (l *slowLog) rows() []raw.Row {
	var f figureRows
	l.addFigures(&f, "", 0)
	if l.firstLeader >= 0 {
		f.add("changes of the leader", float64(len(l.leaders)), "", 1)
	}
	if at, isDeposed := l.deposedAt(); isDeposed {
		f.add("leader deposed after", at, "s", 1)
		l.addFigures(&f, "new leader: ", at)
	}

	for _, change := range l.leaders {
		f = append(f, raw.Row{Kind: raw.Fault, T: change.at, Node: change.leader + 1, What: "new leader"})
	}
	for _, p := range l.probes {
		if p.kind == awaitedRequest && p.ok {
			continue // they would triple the size of the stored results
		}
		f = append(f, raw.Row{Kind: raw.Attempt, T: p.at, What: p.kind, OK: p.ok, Ms: p.ms, Name: p.outcome})
	}
	return f
}

// addFigures adds the figures of the probes that began at a time or later.
func (l *slowLog) addFigures(f *figureRows, prefix string, from float64) {
	probesOf := func(kinds ...string) (found []probe) {
		for _, p := range l.probes {
			if p.at >= from && slices.Contains(kinds, p.kind) {
				found = append(found, *p)
			}
		}
		return found
	}
	failed := func(p probe) bool { return !p.ok }

	for _, kind := range []string{subscribeRequest, keepRequest, registerRequest} {
		var ms []float64
		for _, p := range slices.DeleteFunc(probesOf(kind), failed) {
			ms = append(ms, p.ms)
		}
		if len(ms) > 0 {
			f.add(prefix+kind+" p50", stats.Quantile(ms, 0.5), "ms", len(ms))
			f.add(prefix+kind+" p90", stats.Quantile(ms, 0.9), "ms", len(ms))
			f.add(prefix+kind+" max", stats.Quantile(ms, 1), "ms", len(ms))
		}
	}

	awaited := count(probesOf(awaitedRequest), succeeded)
	f.add(prefix+"awaited requests per second", float64(awaited)/awaitingClients/(l.seconds-from), "1/s", awaited)
	f.share(prefix+"requests failed", probesOf(subscribeRequest, keepRequest, registerRequest, awaitedRequest), failed)

	for _, kind := range []string{healthyNodeEvent, slowNodeEvent} {
		f.share(prefix+kind+" missed", probesOf(kind), failed)
	}
}
