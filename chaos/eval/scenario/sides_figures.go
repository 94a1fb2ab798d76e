package scenario

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/stats"
)

// The kinds of probes, as they appear in the raw results.
const (
	callRequest      = "call"
	subscribeRequest = "SUBSCRIBE"
	keepRequest      = "SUBSCRIBE with keep"
	registerRequest  = "REGISTER"
	contestedRequest = "contested REGISTER" // both sides register the same new procedure
	sameSideEvent    = "events same side"
	crossingEvent    = "events across"
	keptEvent        = "kept events across"
	gapNotice        = "gap notices"
	grantNotice      = "procedure granted"
	revocationNotice = "procedure revoked"
)

// timeoutOutcome is the outcome of a request that got no response in time.
const timeoutOutcome = "timeout"

// probe is one thing that a client tried or was notified of. The side of an event is its
// subscriber's.
type probe struct {
	side    int
	kind    string
	tick    int     // of a call: calls with the same tick were sent at the same time
	at      float64 // seconds since the load began
	ms      float64
	ok      bool
	outcome string // the callee that answered, the URI of an error, or timeoutOutcome
}

func (p *probe) row(sideName string) raw.Row {
	return raw.Row{Kind: raw.Attempt, T: p.at, What: sideName + ": " + p.kind, OK: p.ok, Ms: p.ms, Name: p.outcome}
}

type eventKey struct {
	from, to, tick int
	isKept         bool
}

// sidesLog holds the observations of a sidesRun, and turns them into raw rows.
type sidesLog struct {
	cutAt, healedAt float64
	probes          []probe
	events          map[eventKey]int // indexes into probes
}

// published records the events of a tick as missing, until they are received.
func (l *sidesLog) published(from, tick int, at float64) {
	if l.events == nil {
		l.events = map[eventKey]int{}
	}

	expect := func(to int, kind string) {
		l.events[eventKey{from, to, tick, kind == keptEvent}] = len(l.probes)
		l.probes = append(l.probes, probe{side: to, kind: kind, at: at})
	}
	expect(from, sameSideEvent)
	expect(1-from, crossingEvent)
	expect(1-from, keptEvent)
}

func (l *sidesLog) received(event eventKey, at float64) {
	if i, ok := l.events[event]; ok && !l.probes[i].ok {
		l.probes[i].ok = true
		l.probes[i].ms = (at - l.probes[i].at) * 1e3
	}
}

// check returns an error if the cluster did not work before the fault, because the figures would
// then not be about the fault.
func (l *sidesLog) check() error {
	for _, p := range l.probes {
		if !p.ok && p.at < l.cutAt-attemptTimeout.Seconds() {
			return fmt.Errorf("%s: %s failed before the fault: %s",
				sideNames[p.side], p.kind, cmp.Or(p.outcome, "not delivered"))
		}
	}
	return nil
}

// sinceCut returns the probes of one kind on one side that began at the cut or later.
func (l *sidesLog) sinceCut(side int, kind string) (found []probe) {
	for _, p := range l.probes {
		if p.side == side && p.kind == kind && p.at >= l.cutAt {
			found = append(found, p)
		}
	}
	return found
}

// duringFault is sinceCut without the probes that the heal could have helped to succeed within 1 s.
func (l *sidesLog) duringFault(side int, kind string) []probe {
	return slices.DeleteFunc(l.sinceCut(side, kind), func(p probe) bool {
		return p.at >= l.healedAt-attemptTimeout.Seconds()
	})
}

func count(probes []probe, matches func(probe) bool) (n int) {
	for _, p := range probes {
		if matches(p) {
			n++
		}
	}
	return n
}

func succeeded(p probe) bool { return p.ok }

type figureRows []raw.Row

func (f *figureRows) add(name string, value float64, unit string, n int) {
	*f = append(*f, raw.Row{Kind: raw.Figure, Name: name, Value: value, Unit: unit, Count: n})
}

func (f *figureRows) share(name string, probes []probe, matches func(probe) bool) {
	f.add(name, percent(count(probes, matches), len(probes)), "%", len(probes))
}

// rows returns the figures, followed by every probe.
func (l *sidesLog) rows() []raw.Row {
	var f figureRows
	l.ownerFigures(&f)
	for side, name := range sideNames {
		calls := l.sinceCut(side, callRequest)
		f.share(name+": calls answered", l.duringFault(side, callRequest), succeeded)
		f.add(name+": call outage", float64(len(calls)-count(calls, succeeded))*probeEvery.Seconds(), "s", len(calls))
		for _, kind := range []string{subscribeRequest, keepRequest, registerRequest} {
			requestFigures(&f, name+": "+kind, l.sinceCut(side, kind))
		}
		for _, kind := range []string{sameSideEvent, crossingEvent, keptEvent} {
			events := l.duringFault(side, kind)
			f.share(name+": "+kind+", within 1 s", events, func(p probe) bool {
				return p.ok && p.ms <= float64(attemptTimeout.Milliseconds())
			})
			f.share(name+": "+kind+", by the end", events, succeeded)
		}
		f.add(name+": "+gapNotice, float64(len(l.sinceCut(side, gapNotice))), "", 1)
		if seconds, ok := l.crossingDelay(side); ok {
			f.add(name+": events cross again after", seconds, "s", 1)
		}
	}
	f.add("fault lasted", l.healedAt-l.cutAt, "s", 1)
	for _, p := range slices.SortedStableFunc(slices.Values(l.probes), func(a, b probe) int {
		return cmp.Compare(a.at, b.at)
	}) {
		f = append(f, p.row(sideNames[p.side]))
	}
	return f
}

// crossingDelay returns the seconds from the heal until a side got a plain event that the other
// side published after the heal.
func (l *sidesLog) crossingDelay(side int) (seconds float64, ok bool) {
	for _, p := range l.sinceCut(side, crossingEvent) {
		if p.ok && p.at >= l.healedAt {
			return p.at + p.ms/1e3 - l.healedAt, true
		}
	}
	return 0, false
}

// ownerFigures adds the figures about the ownership of procedures.
func (l *sidesLog) ownerFigures(f *figureRows) {
	grants := slices.DeleteFunc(l.sinceCut(1, grantNotice), func(p probe) bool { return p.at >= l.healedAt })
	f.add("procedure granted again", float64(min(len(grants), 1)), "", 1)
	if len(grants) > 0 {
		f.add("procedure granted again after", grants[0].at-l.cutAt, "s", 1)
		late := count(l.sinceCut(0, callRequest), func(p probe) bool {
			return p.outcome == calleeNames[0] && p.at >= grants[0].at && p.at < l.healedAt
		})
		f.add("calls that the first owner answered after that", float64(late), "", 1)
	}
	answeredBy := map[int]string{}
	for _, p := range l.sinceCut(0, callRequest) {
		if p.ok {
			answeredBy[p.tick] = p.outcome
		}
	}
	calls := l.sinceCut(1, callRequest)
	twoOwners := func(p probe) bool { return p.ok && answeredBy[p.tick] != "" && answeredBy[p.tick] != p.outcome }
	afterHeal := count(calls, func(p probe) bool { return twoOwners(p) && p.at >= l.healedAt })
	f.add("both owners answer", float64(count(calls, twoOwners))*probeEvery.Seconds(), "s", len(calls))
	f.add("both owners answer after the heal", float64(afterHeal)*probeEvery.Seconds(), "s", len(calls))
	f.add("registrations revoked",
		float64(len(l.sinceCut(0, revocationNotice))+len(l.sinceCut(1, revocationNotice))), "", 1)
	contested := append(l.sinceCut(0, contestedRequest), l.sinceCut(1, contestedRequest)...)
	f.add("new procedure granted on both sides", float64(count(contested, succeeded)/len(sideNames)), "", 1)
}

// requestFigures adds what the clients got for one kind of request, and after how long.
func requestFigures(f *figureRows, name string, requests []probe) {
	timedOut := func(p probe) bool { return p.outcome == timeoutOutcome }
	rejected := func(p probe) bool { return !p.ok && !timedOut(p) }
	f.share(name+" accepted", requests, succeeded)
	f.share(name+" error", requests, rejected)
	f.share(name+" timeout", requests, timedOut)
	uris := map[string]bool{}
	latencies := map[string][]float64{}
	for _, p := range requests {
		switch {
		case p.ok:
			latencies["accepted"] = append(latencies["accepted"], p.ms)
		case rejected(p):
			latencies["error"] = append(latencies["error"], p.ms)
			uris[p.outcome] = true
		}
	}
	for _, uri := range slices.Sorted(maps.Keys(uris)) {
		f.share(name+" error "+uri, requests, func(p probe) bool { return p.outcome == uri })
	}
	for _, result := range slices.Sorted(maps.Keys(latencies)) {
		ms := latencies[result]
		f.add(name+" "+result+" p50", stats.Quantile(ms, 0.5), "ms", len(ms))
		f.add(name+" "+result+" max", stats.Quantile(ms, 1), "ms", len(ms))
	}
}
