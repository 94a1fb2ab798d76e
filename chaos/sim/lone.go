package sim

import (
	"fmt"
	"time"

	"kleeblatt/internal/wamp"
)

// With the feature lone-node, a run is followed by a second world that has a single node. That node
// drains or crashes, and restarts with its last list of kept topics, an older one or none. A
// backend publishes throughout, and is usually back before the pages (lone_page.go).

const (
	loneRestarts = 5
	loneTopics   = 6
	// loneCatchUpTime is how long a page may take to get its missed events.
	loneCatchUpTime = 3 * time.Second
)

// loneSite is the node of such a world, with its clients.
type loneSite struct {
	*site
	counters *strictnessCounters
	backend  *jsonClient
	pages    []*lonePage
	events   []*loneEvent
	lists    []savedKeptList
	runs     []*loneRun
}

// savedKeptList is a list of kept topics, with the pages whose subscriptions it must have.
type savedKeptList struct {
	encoded []byte
	pages   []*lonePage
}

// loneRun is one process of the node.
type loneRun struct {
	list      savedKeptList
	crashedAt int64 // 0 if it has drained
}

type loneEvent struct {
	topic           string
	run             int
	sentAt, ackedAt int64
}

func loneNodeHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		w := NewWorld(Options{Seed: outer.options.Seed, Nodes: 1, Durable: true, Trace: outer.options.Trace})
		w.healthHistory.world = w
		w.params.resumeGrace = defaultResumeGrace
		w.params.maxReplayBufferBytes = 0

		s := &loneSite{site: w.sites[0], counters: &outer.counters.strictness}
		s.restartRepeatedly()
		for _, p := range s.pages {
			p.checkEvents()
		}

		for _, v := range w.result().Violations {
			outer.reportViolation("a node without peers, at %s", v)
		}
	}}
}

func (s *loneSite) restartRepeatedly() {
	w := s.world
	w.repeat(100*time.Millisecond, s.publish)

	for i := 0; i <= loneRestarts; i++ {
		isReady := s.startWithList()
		if !isReady {
			return
		}

		isLast := i == loneRestarts
		for _, p := range s.pages {
			if isLast || w.withProbability(0.85) { // the others sleep through this run
				w.scheduleAfter(w.randomDuration(0, 2*time.Second), p.connect)
			}
		}
		s.addPage()
		w.advanceRandomTime(2*loneCatchUpTime, 3*loneCatchUpTime)

		s.stop(!isLast && w.withProbability(0.4))
		w.advanceRandomTime(100*time.Millisecond, 2*time.Second)
	}
}

// startWithList starts the next run, and reports whether it has become ready.
func (s *loneSite) startWithList() bool {
	w := s.world
	run := &loneRun{}
	switch {
	case len(s.lists) == 0 || w.withProbability(0.1):
	case len(s.lists) > 1 && w.withProbability(0.4):
		run.list = pickRandom(w.random, s.lists[:len(s.lists)-1])
		s.counters.LoneStaleLists++
	default:
		run.list = s.lists[len(s.lists)-1]
		s.counters.LoneSavedLists++
	}
	s.runs = append(s.runs, run)

	s.start()
	if run.list.encoded != nil {
		if err := s.process.simNode.Cluster().LoadKeptList(run.list.encoded); err != nil {
			w.reportViolation("%v cannot load its list: %v", s.process, err)
		}
	}

	isReady := w.waitFor(nodesReadyTimeout, func() bool { return s.process.isServing })
	if !isReady {
		w.reportViolation("%v does not become ready", s.process)
		return false
	}

	s.backend = w.connectJSON(s.site, "realm1")
	return true
}

// stop ends the run during a burst of publications, and saves its list.
func (s *loneSite) stop(crashes bool) {
	w := s.world
	p := s.process
	last := len(s.runs) - 1
	for range 100 {
		w.scheduleAfter(w.randomDuration(0, 50*time.Millisecond), s.publish)
	}
	w.advanceRandomTime(0, 10*time.Millisecond)

	if crashes {
		s.runs[last].crashedAt = w.now
		p.kill()
	} else {
		p.shutDownGracefully()
	}
	hasExited := w.waitFor(maxGracefulShutdownTime, func() bool { return p.hasExited })
	if !hasExited {
		w.reportViolation("%v does not finish its drain", p)
	}

	// A page is on the list if it has subscribed in this run, or was on the list of this run.
	list := savedKeptList{encoded: p.simNode.Cluster().KeptTopicsToSave().EncodeKeptList()}
	for _, page := range s.pages {
		if page.resumedAt[last] != 0 || page.isListedIn(last) {
			list.pages = append(list.pages, page)
		}
	}
	s.lists = append(s.lists, list)
}

func (s *loneSite) publish() {
	w := s.world
	if s.backend == nil || !s.backend.hasJoined {
		return
	}

	e := &loneEvent{topic: fmt.Sprintf("lone.%d.news", w.random.IntN(loneTopics)), run: len(s.runs) - 1, sentAt: w.now}
	s.backend.request(func(reply []any) {
		if reply[0] == float64(wamp.Published) {
			e.ackedAt = w.now
		}
	}, wamp.Publish, `{"acknowledge":true},%q,[%d]`, e.topic, len(s.events))
	s.events = append(s.events, e)
}
