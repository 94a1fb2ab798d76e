package sim

import (
	"time"

	"kleeblatt/gossip/swim"
)

const (
	seedLookupInterval = 2 * time.Second
	// lookupTolerance covers the time that a lookup takes to reach the cluster loop.
	lookupTolerance = int64(time.Second)
)

// platformDNS models the name that lists a platform's instances, and the lookups of package swim.
type platformDNS struct {
	run    *platformRun
	maxLag time.Duration // each lookup sees the list as it was up to this long ago, like one of several caches

	failureRate, omissionRate float64                            // by lookup, and by address
	hides                     func(asker, target *instance) bool // may be nil
}

func (d *platformDNS) drawFaults() {
	random := d.run.world.random
	d.failureRate = pickRandom(random, []float64{0, 0, 0.3, 1})
	d.omissionRate = pickRandom(random, []float64{0, 0, 0.2, 0.5})
}

func (d *platformDNS) repair() { *d = platformDNS{run: d.run, maxLag: d.maxLag} }

func (d *platformDNS) startLookups(p *process) {
	w := d.run.world
	x := d.run.hostAt(p.site)
	x.listedSince = map[*instance]int64{}
	x.omittedSince = map[*instance]int64{}

	var next func()
	next = func() {
		if !p.hasExited && !p.isExiting {
			w.membership.deliverEvent(p, swim.Event{Kind: swim.EvSeeds, Lookup: d.lookUp(x)})
			w.scheduleAfter(w.randomDuration(seedLookupInterval/2, seedLookupInterval), next)
		}
	}
	w.scheduleAfter(0, next)
}

func (d *platformDNS) lookUp(asker *instance) *swim.SeedLookup {
	w := d.run.world
	if w.withProbability(d.failureRate) {
		d.run.app.counters.FailedLookups++
		clear(asker.omittedSince)
		return &swim.SeedLookup{HasFailed: true}
	}

	lookup := &swim.SeedLookup{}
	at := w.now - int64(w.randomDuration(0, d.maxLag))
	for _, x := range d.run.hosts {
		isHidden := x != asker && d.hides != nil && d.hides(asker, x)
		wasListed := x.listed.from <= at && at < x.listed.until
		if wasListed && !isHidden && !w.withProbability(d.omissionRate) {
			lookup.Addrs = append(lookup.Addrs, d.contact(asker, x))
			delete(asker.omittedSince, x)
			asker.listedSince[x] = earliestNonZero(asker.listedSince[x], w.now)
		} else {
			delete(asker.listedSince, x)
			asker.omittedSince[x] = earliestNonZero(asker.omittedSince[x], w.now)
		}
	}

	// A lookup that omits the asker itself is not valid, so its omissions do not count.
	if asker.listedSince[asker] == 0 {
		clear(asker.omittedSince)
	}
	for x, since := range asker.omittedSince {
		x.mayBeForgotten = x.mayBeForgotten || w.now-since >= int64(w.params.leaveGrace)-lookupTolerance
	}

	w.logf("%s looks up %v", asker.name, lookup.Addrs)
	return lookup
}

// contact returns the state of a listed address.
func (d *platformDNS) contact(asker, x *instance) swim.SeedAddr {
	w := d.run.world
	a := swim.SeedAddr{Addr: x.addr}
	belief := w.membership.beliefOf(asker.site, x.name)
	if belief.isKnown {
		a.Name = x.name
	}

	switch {
	case x == asker:
		a.State = swim.SeedSelf
	case belief.isAlive:
		a.State = swim.SeedMember
	case x.isPoweredOff || w.network.isTCPBlocked(asker.site, x.site):
		a.State = swim.SeedSilent
	case x.process == nil && asker.listedSince[x] != 0:
		a.State = swim.SeedRefusing
	}

	return a
}
