package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// Beside a far or slow node, a call overtakes its session's kept subscription. With x_early, the
// session must still get the events that the callee publishes, and in the callee's order. The
// resuming clients use the option too, so their rules cover duplicates and broken connections.

const (
	earlyRealm = "early"
	// earlySceneTime allows for the round trips of a scene between the farthest nodes.
	earlySceneTime = 4 * time.Second
)

// earlyScenePlayer plays one scene after the other in a run with far nodes.
type earlyScenePlayer struct{ causalityChecker }

func (p *earlyScenePlayer) addTo(hooks featureHooks) featureHooks {
	hooks.configure = func(_ *process, c *simnode.Config) {
		c.ExtraRealms = append(c.ExtraRealms, route.RealmConfig{Name: earlyRealm})
	}
	hooks.start = func(t *workload) {
		p.workload = t
		p.world.scheduleAfter(earlySceneTime, p.playNext)
	}
	hooks.stopActions = func() {
		p.isStopped = true
		p.endScene()
	}
	return hooks
}

func (p *earlyScenePlayer) playNext() {
	if p.isStopped {
		return
	}

	w := p.world
	p.judgeScene()
	p.endScene()

	connect := func() *jsonClient {
		c := w.connectJSON(pickRandom(w.random, w.sites), earlyRealm)
		c.isCallee = true
		return c
	}
	p.scene = &causalScene{world: w, startedAt: w.now, uri: fmt.Sprint("scene.", w.now)}
	p.scene.first = connect()
	p.scene.second = connect()
	p.scene.third = connect()
	p.scene.subscribeEarlyAndCall()

	w.scheduleAfter(earlySceneTime, p.playNext)
}

func (p *earlyScenePlayer) judgeScene() {
	w := p.world
	s := p.scene
	hasNewTimeouts := p.sampleTimeouts()
	if s == nil || hasNewTimeouts || w.hasUnrecordedDelays(s.startedAt) || p.workload.hasLargeEvents {
		return
	}

	since := s.startedAt - p.workload.ledger.tolerances.faultRecovery
	for _, a := range w.sites {
		if slices.ContainsFunc(w.sites, func(b *site) bool {
			return w.faultJournal.faultLevel(a.index, b.index, since, w.now) != faultLevelHealthy
		}) {
			return
		}
	}

	w.counters.strictness.CausalScenesJudged++
	if s.isIncomplete() {
		w.reportViolation("a call does not overtake its subscription: %s (%s, caller on node %d, callee on node %d)",
			s.missing, s.uri, s.first.conn.site.index, s.second.conn.site.index)
	}
}

// subscribeEarlyAndCall lets the callee publish a job's result to the new subscription, and then
// the job's end to a list. The subscription to the list is either confirmed, or new as well.
func (s *causalScene) subscribeEarlyAndCall() {
	page := s.first
	list := s.uri + ".list"
	subscribe := func(topic string, then func()) {
		if t, ok := s.world.trafficDriver.(*workload); ok {
			t.recordKeptSubscription(page.conn, topic)
		}
		page.request(func(response []any) {
			if len(response) == 3 {
				then()
			}
		}, wamp.Subscribe, `{"x_keep":true,"x_early":true},%q`, topic)
	}
	startJob := func() {
		subscribe(s.uri, func() {})
		page.request(ignoreResponse, wamp.Call, `{},%q`, s.uri)
	}

	s.expectEvents(page, 1, 2)
	onJobEvent := page.onEvent
	page.onEvent = func(event []any) {
		if isPosition := len(event[4].([]any)) == 2; !isPosition {
			onJobEvent(event)
		}
	}
	s.second.onInvocation = func() {
		s.publish(s.second, 1, ignoreResponse)
		s.second.request(ignoreResponse, wamp.Publish, `{},%q,[2]`, list)
	}

	s.whenJoined("a call's events do not reach the kept subscriptions that precede the call, in their order", func() {
		s.second.request(func([]any) {
			page.request(ignoreResponse, wamp.Subscribe, `{"x_keep":true},%q`, wamp.TopicPosition)
			page.request(ignoreResponse, wamp.Call, `{},%q,[null,[],[]]`, wamp.ProcedureResume)
			if s.world.withProbability(0.5) {
				subscribe(list, startJob)
				return
			}

			subscribe(list, func() {})
			startJob()
		}, wamp.Register, `{"x_barrier":1000},%q`, s.uri)
	})
}
