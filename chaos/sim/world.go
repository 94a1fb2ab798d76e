package sim

import (
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"kleeblatt/chaos/simnode"
)

// Mode is what a run proves.
type Mode string

const (
	// Safety: faults go on to the end; nothing wrong may happen.
	Safety Mode = "safety"
	// Liveness: at some time a part of the nodes is healed for good, and has to converge; the rest stays broken.
	Liveness Mode = "liveness"
)

// Options describe one run.
type Options struct {
	Seed     uint64
	Nodes    int           // 0: drawn
	Duration time.Duration // 0: DefaultDuration
	Mode     Mode          // "": drawn
	Calm     bool          // no faults, a good network
	First    bool          // it ends with the first violation
	Deserted bool          // without the world's own clients
	Durable  bool          // restart the whole cluster, and check durable realms
	Trace    io.Writer     // what happens, line by line; nil for none

	histories bool // check the histories with per_topic
}

// DefaultDuration is long enough for a node to be hidden, gone, forgotten and back under the times that are drawn.
const DefaultDuration = 150 * time.Second

// violationsMax is how many violations of one run are kept: the first tells most.
const violationsMax = 20

// World is one simulated cluster. Everything in it happens on one goroutine, in virtual time, and follows from the seed.
type World struct {
	opts  Options
	now   int64 // nanoseconds; starts at one second, since 0 means never in the rooms
	begun int64
	end   int64
	rnd   *rand.Rand
	heap  events
	steps uint64

	draw    draws
	sites   []*site
	net     network
	members membership
	plan    faults
	tables  tablesCheck
	history history
	traffic traffic
	journal journal
	bans    revocations
	buffers buffers

	scenario scenario // nil in an ordinary run

	quiet      bool // faults are over for the core
	trace      tracer
	violations []string
	count      Counters
}

// scenario takes the place of the faults and clients of an ordinary run.
type scenario interface {
	// configure is called for each process before it starts.
	configure(*process, *simnode.Config)
	// turned is called after each iteration of a process's first loop.
	turned(*process)
	// ended is called when a process ends.
	ended(*process)
}

// traffic is what clients do in the world. It is called on the world's goroutine.
type traffic interface {
	// start is called once, at the beginning; it plans what follows by World.after.
	start()
	// healed is called when these sites are healed for good (liveness only). What clients do from then on has to succeed in time.
	healed(core []int)
	// rest is called when nothing new should be started any more: what is on its way has time to arrive until finish.
	rest()
	// finish is called once, at the end, and judges.
	finish()
}

// newTraffic makes the clients of a world; nil for none.
var newTraffic func(*World) traffic

// NewWorld draws a world from its seed.
func NewWorld(o Options) *World {
	switch {
	case o.Duration != 0:
	case o.Durable:
		o.Duration = durableDuration
	case o.histories:
		o.Duration = topicsDuration
	default:
		o.Duration = DefaultDuration
	}
	w := &World{opts: o, now: int64(time.Second), rnd: rand.New(rand.NewPCG(o.Seed, 0x6b6c656562))}
	w.begun, w.end = w.now, w.now+int64(o.Duration)
	w.trace = newTracer(o.Trace)
	w.draw = w.drawAll()
	if o.Durable {
		w.drawDurable(&w.draw)
	} else if o.histories {
		w.drawTopics(&w.draw)
	}
	w.journal.w, w.bans.w = w, w
	w.net.init(w)
	w.members.init(w)
	w.tables.init(w)
	for i := range w.draw.nodes {
		w.addSite(nodeName(i))
	}
	return w
}

// nodeName is the name of the node on a site, nodeNamed the site of a name.
func nodeName(site int) string { return fmt.Sprintf("n%02d", site) }

func nodeNamed(name string) (site int) {
	fmt.Sscanf(name, "n%d", &site)
	return site
}

// after plans f.
func (w *World) after(d time.Duration, f func()) { w.at(w.now+int64(d), f) }

func (w *World) at(at int64, f func()) { w.push(event{at: at, do: f}) }

func (w *World) push(e event) { w.heap.push(e) }

// Run plays the world to its end.
func (w *World) Run() Result {
	w.say("drawn: %+v", w.draw)
	if w.opts.Durable {
		return w.runDurable()
	}
	if w.opts.histories {
		return w.runTopics()
	}
	w.startAll()
	w.history.init(w)
	w.plan.init(w)
	if newTraffic != nil && !w.opts.Deserted {
		w.traffic = newTraffic(w)
		w.traffic.start()
	}
	if w.runUntil(w.end); w.opts.First && w.aborted() {
		return w.result()
	}
	w.tables.scan()
	w.tables.converged()
	if w.traffic != nil {
		w.traffic.finish()
	}
	return w.result()
}

// aborted reports whether the run has had as many violations as it may.
func (w *World) aborted() bool {
	return len(w.violations) >= violationsMax || w.opts.First && len(w.violations) > 0
}

// runUntil handles the events up to a time. It returns false if the run is aborted.
func (w *World) runUntil(end int64) bool {
	for at, ok := w.heap.next(); ok && at <= end && !w.aborted(); at, ok = w.heap.next() {
		e := w.heap.pop()
		w.now = e.at
		w.steps++
		switch {
		case e.loop != nil:
			e.loop.due(e.at)
		case e.pipe != nil:
			e.pipe.due()
		default:
			e.do()
		}
		if w.steps%scanEvery == 0 && w.now-w.tables.last >= scanApart {
			w.tables.scan()
		}
	}
	return !w.aborted()
}

// wait runs the world for a random time.
func (w *World) wait(least, most time.Duration) {
	end := w.now + int64(w.between(least, most))
	if w.runUntil(end) {
		w.now = end
	}
}

// waitFor runs the world until a condition holds, and reports whether it did in time.
func (w *World) waitFor(limit time.Duration, ok func() bool) bool {
	for deadline := w.now + int64(limit); !ok(); w.wait(50*time.Millisecond, 50*time.Millisecond) {
		if w.now >= deadline || w.aborted() {
			return false
		}
	}
	return true
}

// between draws a duration from [lo, hi], evenly.
func (w *World) between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(w.rnd.Int64N(int64(hi-lo)+1))
}

// chance is true with probability p.
func (w *World) chance(p float64) bool { return p > 0 && w.rnd.Float64() < p }

// violate reports what must not happen.
func (w *World) violate(format string, args ...any) {
	s := fmt.Sprintf("%8.3f s: ", float64(w.now-w.begun)/1e9) + fmt.Sprintf(format, args...)
	w.say("VIOLATION %s", s)
	if len(w.violations) < violationsMax {
		w.violations = append(w.violations, s)
	}
}
