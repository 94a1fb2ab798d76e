package swim

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// How often rejoin tries. All are drawn anew each time, from half to one and a half, so that nodes that fell
// together do not try together.
const (
	tryFirst   = 250 * time.Millisecond // before the first exchange, doubling
	tryFirstTo = time.Second
	// while a member is missing; times members/8, so that not all members try the missing one at once
	tryMissing = 2 * time.Second
	// when a member is back and may not know us; times members/4, because it is enough if one of us
	// introduces us
	tryBack = time.Second / 4
	tryIdle = 10 * time.Second // to look whether the seeds are still the same
)

// tryAtOnce is how many addresses are asked at the same time. Most may be those of nodes that are no more,
// and each of them may be silent for streamTimeout: so many hold up the others no longer than one.
const tryAtOnce = 8

// tryNext is how long an address may be silent before the first exchange until the next is asked as well: a
// cluster that is there is asked once, not tryAtOnce times.
const tryNext = streamTimeout / tryAtOnce

// rejoin never gives up: while seeds or once-known members are not alive, it keeps trying them. It also
// settles who is meant by our name, because both decide whether we have joined.
func (n *Swim) rejoin() {
	started := time.Now()
	first := tryFirst
	for {
		missing, complete := n.missing()
		in := n.try(missing, started.Add(n.cfg.AloneAfter))
		missing = n.awayOnly(missing)
		n.noteSilent(missing)
		n.agree()
		n.settleTaken(in)
		n.settleDoubles()
		if n.yielded.Load() {
			return
		}
		fine := n.settleRivals()
		if n.yielded.Load() {
			return
		}
		if fine {
			n.maybeJoined(missing, complete, time.Since(started) >= n.cfg.AloneAfter)
		}
		var wait time.Duration
		n.mu.Lock()
		switch alive := n.aliveCount(); {
		case !n.tags.joined || n.alone:
			wait = first
			first = min(2*first, tryFirstTo)
		case len(missing) > 0 || !complete || n.seen:
			wait = missingWait(alive)
		default:
			wait = tryIdle
		}
		n.mu.Unlock()
		if !n.pause(wait) {
			return
		}
	}
}

// missingWait is the time between two tries while a member is missing and this many are alive.
func missingWait(alive int) time.Duration {
	return tryMissing * time.Duration(max(8, alive)) / 8
}

// backWait is the time until a member that is back is introduced to the others.
func backWait(alive int) time.Duration {
	return tryBack * time.Duration(max(4, alive)) / 4
}

// about draws a pause of half to one and a half d.
func about(d time.Duration) time.Duration { return d/2 + rand.N(d) }

// pause waits about d. Before the first exchange, and when another process claims our name, news end it
// early. When a member has gone or is back, or others see other members alive, the pause is as long as that
// event needs.
func (n *Swim) pause(d time.Duration) bool {
	t := time.NewTimer(about(d))
	defer t.Stop()
	for {
		select {
		case <-t.C:
			return true
		case <-n.ctx.Done():
			return false
		case <-n.joinUp:
			n.mu.Lock()
			urgent, soon := !n.tags.joined || n.alone, d
			if n.apart >= apartProbes {
				soon = min(soon, backWait(n.aliveCount()))
			}
			if n.gone {
				soon = min(soon, missingWait(n.aliveCount()))
			}
			for _, m := range n.members {
				urgent = urgent || m.alive && m.stale
				if m.alive && m.back {
					soon = min(soon, backWait(n.aliveCount()))
				}
			}
			for _, r := range n.rivals {
				urgent = urgent || !r.settled
			}
			n.mu.Unlock()
			if urgent {
				return true
			}
			if soon < d {
				d = soon
				t.Reset(about(d))
			}
		}
	}
}

// target is an address at which a member should be.
type target struct {
	addr  netip.AddrPort
	name  string // of a once-known member, "" of a seed or one of an earlier run
	alive bool   // who is there may not know us, or is not who we think
	seed  bool   // it was configured, whatever else we know of it
}

// String is what memberlist joins: transports that go by names want the name too.
func (t target) String() string {
	if t.name == "" {
		return t.addr.String()
	}
	return t.name + "/" + t.addr.String()
}

// missing lists the seeds and the former members, also of an earlier run, that are not alive. Before them it
// lists living members that may not know us, or have another life than we know. The likeliest come first:
// seeds, and the latest lost, in turn. complete is false if a seed could not be resolved.
func (n *Swim) missing() (list []target, complete bool) {
	seeds, complete := n.resolveSeeds(n.ctx)
	var local []netip.Addr
	if len(seeds) > 0 || len(n.cfg.Known) > 0 {
		local = localAddrs()
	}
	rand.Shuffle(len(seeds), func(i, j int) { seeds[i], seeds[j] = seeds[j], seeds[i] })
	n.mu.Lock()
	defer n.mu.Unlock()
	n.gone = false
	listed := make(map[netip.AddrPort]bool, len(n.members))
	for name, m := range n.members { // in no order
		listed[m.addr] = listed[m.addr] || m.alive
		if m.alive && (m.stale || m.back) {
			list = append(list, target{addr: m.addr, name: name, alive: true})
			m.stale = false // until the next probe
		}
	}
	add := func(t target) {
		if !listed[t.addr] && !n.shuns(t.addr) && (t.name != "" || !n.isSelf(t.addr, local)) {
			listed[t.addr] = true
			t.seed = slices.Contains(seeds, t.addr)
			list = append(list, t)
		}
	}
	lost := n.lost()
	for i := range max(len(seeds), len(lost)) {
		if i < len(seeds) {
			add(target{addr: seeds[i]})
		}
		if i < len(lost) {
			add(lost[i])
		}
	}
	// A ghost of ours elsewhere keeps the others from taking us in until they hold it for dead: say hello to
	// one of them again.
	if len(list) == 0 && n.seen {
		for name, m := range n.members {
			list = append(list, target{addr: m.addr, name: name, alive: true})
		}
	}
	return list, complete
}

// some picks the targets of one round out of many. It takes one living member, because one of us is enough
// for these. Of the others it takes half by rank and half by chance, so that dead targets in front do not
// keep others from being asked.
func some(missing []target) []target {
	alive := 0
	for alive < len(missing) && missing[alive].alive {
		alive++
	}
	rest := missing[alive:]
	picked := slices.Clone(missing[:min(alive, 1)])
	chance := rest[min(len(rest), tryAtOnce/2):]
	rand.Shuffle(len(chance), func(i, j int) { chance[i], chance[j] = chance[j], chance[i] })
	return append(picked, rest[:min(len(rest), tryAtOnce-len(picked))]...)
}

// try asks the missing whether they are there: before the first exchange all of them until one answers, but
// not beyond the time at which we are alone; afterwards some. It reports whether one has let us in before the
// first exchange.
func (n *Swim) try(missing []target, alone time.Time) (in bool) {
	n.mu.Lock()
	joined, nobody := n.tags.joined, n.alone
	n.seen = false // the exchange will tell
	n.mu.Unlock()
	switch {
	case !joined:
		return n.tryInTurn(missing, time.After(time.Until(alone)))
	case nobody:
		n.tryInTurn(some(missing), nil)
	default:
		var tries sync.WaitGroup
		for _, t := range some(missing) {
			tries.Go(func() { n.exchange(t) })
		}
		tries.Wait()
	}
	return false
}

// tryInTurn asks one target after the other until one answers, which it reports, or until it is late. It does
// not wait for silent ones.
func (n *Swim) tryInTurn(list []target, late <-chan time.Time) bool {
	answers := make(chan *target, len(list)) // nil: none; there may be no reader left
	next := time.After(0)
	for begun, ended := 0, 0; ended < len(list); {
		if begun == len(list) || begun-ended == tryAtOnce {
			next = nil
		}
		select {
		case <-next:
			t := &list[begun]
			begun++
			n.work.Go(func() {
				if n.exchange(*t) {
					answers <- t
				} else {
					answers <- nil
				}
			})
			next = time.After(tryNext)
		case t := <-answers:
			if t != nil {
				// once more, by serf: only then it tells all that an old goodbye of ours is over
				n.serf.Join([]string{t.String()}, false)
				return true
			}
			ended++
			next = time.After(0)
		case <-late:
			return false
		case <-n.ctx.Done():
			return false
		}
	}
	return false
}

// exchange exchanges the membership with one, and reports whether it answered. It may be called for several
// at a time, as serf.Join may not.
func (n *Swim) exchange(t target) bool {
	if n.ctx.Err() != nil {
		return false
	}
	n.introduced(t.name)
	before := n.strangers.Load()
	_, err := n.serf.Memberlist().Join([]string{t.String()})
	if err == nil {
		if n.strangers.Load() != before {
			return true
		}
		// the process that answers knows only us: it is this one, under a name of ours that we do not know
		n.mu.Lock()
		defer n.mu.Unlock()
		n.echo[t.addr] = time.Now()
		return false
	}
	if strings.Contains(err.Error(), errForeign.Error()) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.shunned[t.addr] = time.Now()
		return false
	}
	if text, refused := explain(t.addr.String(), err); refused {
		n.mu.Lock()
		defer n.mu.Unlock()
		if time.Since(n.refused[t.addr].told) >= refusedAgain {
			n.refused[t.addr] = refusal{time.Now(), text}
			n.box.put(Event{Kind: EvRefused, Addr: t.addr.String(), Text: text})
		}
	}
	return false
}

func (n *Swim) introduced(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if m := n.members[name]; m != nil {
		m.back = false
	}
}

// maybeJoined reports, once each, that we have joined and that no member answers.
func (n *Swim) maybeJoined(missing []target, complete, late bool) {
	all := late || n.allTold()
	n.mu.Lock()
	before, beforeAlone := n.tags.joined && n.toldJoined, n.alone
	switch {
	case !before && !all: // the rest is about to come, and wakes rejoin
	case n.aliveCount() > 0:
		n.tags.joined, n.alone = true, false
	case before:
	case len(missing) == 0 && complete:
		n.tags.joined = true
	case late:
		n.tags.joined, n.alone = true, true
	}
	joined, alone, why := n.tags.joined, n.alone, ""
	tell := joined && (!before || beforeAlone && !alone)
	if tell && alone {
		why = n.unwanted(missing, complete)
	}
	n.toldJoined = n.toldJoined || joined
	n.mu.Unlock()
	if tell {
		n.box.put(Event{Kind: EvJoined, Alone: alone, Text: why})
		poke(n.speakUp)
	}
}

// unwanted says why we are not to serve alone: a seed has refused us, or everybody has. A single address that
// we merely remember may be another cluster's by now, while ours is cut off. n.mu is held.
func (n *Swim) unwanted(missing []target, complete bool) (why string) {
	silent := !complete
	for _, t := range missing {
		switch r, refused := n.refused[t.addr]; {
		case refused && t.seed:
			return r.text
		case refused:
			why = r.text
		default:
			silent = true
		}
	}
	if silent {
		return ""
	}
	return why
}

// refusal is what a node said that did not let us join, and when that was told.
type refusal struct {
	told time.Time
	text string
}

// refusedAgain is how long a refusal is not told again for the same address: rejoin meets it every second.
const refusedAgain = time.Minute

// keyErrors are what memberlist says when the two ends do not have the same key; it has no values for them. A
// test meets each.
var keyErrors = []string{
	"no installed keys could decrypt",                            // both have keys, not the same
	"remote state is encrypted and encryption is not configured", // one has none
	"encryption is configured but remote state is not encrypted",
}

// explain makes of a failed join what a person should do about it.
func explain(addr string, err error) (text string, refused bool) {
	for _, k := range keyErrors {
		if strings.Contains(err.Error(), k) {
			return fmt.Sprintf("the node at %s has a different cluster key: give all nodes the same "+
				"--cluster-key-file. If it belongs to another cluster, remove its address from --join and the "+
				"seed files", addr), true
		}
	}
	return "", false
}
