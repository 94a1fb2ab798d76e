package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// With the feature orphans, a run is followed by a second world, in which a node with testaments
// crashes. A second node may crash while they are published, or be cut off from the others. Then:
//
//   - Each testament reaches every page once, whether it is connected throughout or resumes later.
//   - Both kinds of history have each testament once.
//   - A node that was cut off alone has not published the testament of a session on the other side.

const (
	ruleOrphans = "a dead node's testaments are publications"

	orphanNodes = 4
	// orphanTestaments is the number of testaments for each of orphanTopics.
	orphanTestaments = 6
	// openSessionTestament is the argument of the testaments whose session stays open.
	openSessionTestament = orphanTestaments
)

// orphanTopics have a history with per_topic, and one without.
var orphanTopics = [...]string{"end.own", "end.shared"}

// orphanScene is such a world.
type orphanScene struct {
	world  *World
	victim *site
	// second is the survivor that the second fault affects, if there is one.
	second *site
	pages  []*orphanPage
}

// orphanPage subscribes to all of orphanTopics.
type orphanPage struct {
	scene      *orphanScene
	client     *jsonClient
	isKept     bool
	position   string
	seenEvents []string // since the position, as JSON
	received   map[string][]int
}

func orphanHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		w := NewWorld(Options{Seed: outer.options.Seed, Nodes: orphanNodes, Durable: true, Trace: outer.options.Trace})
		w.healthHistory.world = w
		w.faultInjector.world = w
		w.params.hidePeerAfter = 4 * time.Second
		w.params.linkDownAfter = w.params.hidePeerAfter
		w.params.maxFailureReportDelay = 5 * time.Second
		w.params.leaveGrace = 3 * time.Second
		w.params.resumeGrace = 2 * time.Minute
		w.params.maxReplayBufferBytes = 0
		w.hooks = append(w.hooks, featureHooks{configure: func(_ *process, c *simnode.Config) {
			limits := route.TopicLimits{Events: 100, Bytes: 1 << 20}
			c.TopicHistories = route.TopicHistories{{Match: wamp.Exact, Pattern: orphanTopics[0], TopicLimits: limits}}
			c.Histories = []route.HistoryConfig{
				{Match: wamp.Exact, Topic: orphanTopics[1], Events: 100, Bytes: 1 << 20},
			}
			c.ClusterStepLimit = 2 + int(outer.options.Seed%16) // the size of a batch
		}})

		(&orphanScene{world: w}).play()
		for _, v := range w.result().Violations {
			outer.reportViolation("%s: at %s", ruleOrphans, v)
		}
	}}
}

func (s *orphanScene) play() {
	w := s.world
	w.startAll()
	isReady := w.waitFor(nodesReadyTimeout, func() bool {
		return !slices.ContainsFunc(w.sites, func(x *site) bool { return x.process == nil || !x.process.isServing })
	})
	if !isReady {
		w.reportViolation("the nodes do not become ready")
		return
	}
	w.advanceRandomTime(5*time.Second, 6*time.Second)

	sites := slices.Clone(w.sites)
	w.random.Shuffle(len(sites), func(i, j int) { sites[i], sites[j] = sites[j], sites[i] })
	s.victim = sites[0]
	s.second = sites[1]
	unaffected := sites[2:]

	s.addTestaments(s.victim, 0, orphanTestaments)
	s.addTestaments(unaffected[0], openSessionTestament, openSessionTestament+1)
	for _, x := range unaffected {
		s.addPage(x, false)
		s.addPage(x, true)
	}
	absent := []*orphanPage{s.addPage(s.victim, true), s.addPage(unaffected[0], true)}
	w.advanceRandomTime(3*time.Second, 4*time.Second)

	for _, p := range absent {
		p.client.conn.close()
	}
	s.injectFaults(unaffected)

	for _, p := range absent {
		p.connect(pickRandom(w.random, unaffected))
	}
	s.checkHistories(pickRandom(w.random, unaffected))
	for i, p := range s.pages {
		for _, topic := range orphanTopics {
			s.checkEvents(fmt.Sprintf("page %d (keep: %t)", i, p.isKept), topic, p.received[topic])
		}
	}
}

// injectFaults returns when the cluster has recovered from them.
func (s *orphanScene) injectFaults(unaffected []*site) {
	const outage = 16 * time.Second // until the sessions of a silent node have ended
	w := s.world

	switch w.random.IntN(4) {
	case 0:
		w.faultInjector.partitionGroups([]*site{s.second}, append(slices.Clone(unaffected), s.victim), outage)
	case 1, 2:
		s.crashAtFirstEvent()
	}

	restartDelay := pickRandom(w.random, []time.Duration{time.Second, time.Hour})
	s.victim.crashAndRestart(restartDelay == time.Hour && w.withProbability(0.3), restartDelay)
	w.advanceRandomTime(outage+12*time.Second, outage+13*time.Second)
}

// crashAtFirstEvent crashes the second node when a subscriber there gets a testament. If that node
// is the publisher, it has further batches to publish.
func (s *orphanScene) crashAtFirstEvent() {
	w := s.world
	c := w.connectJSON(s.second, "realm1")
	c.request(func([]any) {}, wamp.Subscribe, `{"match":"prefix"},"end."`)
	c.onEvent = func([]any) {
		c.onEvent = nil
		w.scheduleAfter(0, func() { s.second.crashAndRestart(false, time.Hour) })
	}
	w.advanceRandomTime(time.Second, time.Second)
}

// addTestaments adds the testaments with the arguments from first up to end, for each topic.
func (s *orphanScene) addTestaments(at *site, first, end int) {
	for _, topic := range orphanTopics {
		c := s.world.connectJSON(at, "realm1")
		for i := first; i < end; i++ {
			c.request(func([]any) {}, wamp.Call, `{},%q,[%q,[%d],{}]`, wamp.ProcedureAddTestament, topic, i)
		}
	}
}

func (s *orphanScene) addPage(at *site, isKept bool) *orphanPage {
	p := &orphanPage{scene: s, isKept: isKept, received: map[string][]int{}}
	s.pages = append(s.pages, p)
	p.connect(at)
	return p
}

func (p *orphanPage) connect(at *site) {
	c := p.scene.world.connectJSON(at, "realm1")
	c.onEvent = p.onEvent
	p.client = c
	if !p.isKept {
		c.request(func([]any) {}, wamp.Subscribe, `{"match":"prefix"},"end."`)
		return
	}

	position := "null"
	if p.position != "" {
		position = fmt.Sprintf("%q", p.position)
	}
	c.request(func([]any) {}, wamp.Subscribe, `{"x_keep":true},%q`, wamp.TopicPosition)
	c.request(func(subscribed []any) {
		c.request(func([]any) {}, wamp.Call, `{},%q,[%s,[%s],[%.0f]]`,
			wamp.ProcedureResume, position, strings.Join(p.seenEvents, ","), subscribed[2])
	}, wamp.Subscribe, `{"x_keep":true,"match":"prefix"},"end."`)
}

func (p *orphanPage) onEvent(event []any) {
	args := event[4].([]any)
	if position, isPosition := args[0].(string); isPosition {
		p.position = position
		p.seenEvents = nil
		return
	}

	topic := event[3].(map[string]any)["topic"].(string)
	p.received[topic] = append(p.received[topic], firstArgumentAsInt(args))
	p.seenEvents = append(p.seenEvents, fmt.Sprintf("[%.0f,%.0f]", event[1], event[2]))
}

// checkHistories also gives the pages time to catch up.
func (s *orphanScene) checkHistories(at *site) {
	w := s.world
	recorded := map[string][]int{}
	c := w.connectJSON(at, "realm1")
	for _, topic := range orphanTopics {
		onResult := func(reply []any) {
			if !callSucceeded(reply) || len(reply) < 4 {
				return
			}
			for _, e := range reply[3].([]any) {
				recorded[topic] = append(recorded[topic], firstArgumentAsInt(e.(map[string]any)["args"].([]any)))
			}
		}
		c.request(func(subscribed []any) {
			c.request(onResult, wamp.Call, `{},%q,[%.0f]`, wamp.ProcedureGetEvents, subscribed[2])
		}, wamp.Subscribe, `{},%q`, topic)
	}
	w.advanceRandomTime(8*time.Second, 8*time.Second)

	for _, topic := range orphanTopics {
		s.checkEvents("the history", topic, recorded[topic])
	}
}

// checkEvents ignores the order, because two nodes may each have published a part.
func (s *orphanScene) checkEvents(receiver, topic string, got []int) {
	want := make([]int, orphanTestaments)
	for i := range want {
		want[i] = i
	}

	if !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		s.world.reportViolation("%s has the testaments %v of %s, want %v", receiver, got, topic, want)
	}
}
