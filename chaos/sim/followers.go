package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

// With the feature followers, a run is followed by a second world. In each round, two sessions of
// one node take turns to retain numbered values, while the lanes of their workers stall and the
// table changes pass. Followers on the other nodes subscribe before and during that. Then:
//
//   - A new follower gets no value that is older than its first one, and each publisher's values in
//     order.
//   - It gets every value that follows its first one or its SUBSCRIBED, as a live event. An earlier
//     handler of the topic in its session loses none.
//   - It ends with the last value.
//   - A value has the same version everywhere, and a later value has a higher one.
//   - A value stays retained if its session has sent it right behind a clear.

const (
	ruleFollowers = "followers start with the retained value, and go on from there"

	followerNodes  = 3
	followerRounds = 6
	valuesPerRound = 8
	// valueInterval exceeds the delay between a client and its worker, so that the values reach
	// the node in the order of their numbers.
	valueInterval = 25 * time.Millisecond
)

// followerRound is one such round, which has its own topic.
type followerRound struct {
	world          *World
	topic          string
	publishers     [2]*jsonClient // the value n comes from publishers[n%2]
	followers      []*valueFollower
	lastValue      int
	versions       map[int]float64
	hasArrivedLive map[int]bool // at any follower
}

type followerKind string

const (
	ordinaryFollower followerKind = "follower"
	keptFollower     followerKind = "kept follower"
	secondHandler    followerKind = "second handler" // its session has subscribed without get_retained before
)

// valueFollower records the values that one session gets.
type valueFollower struct {
	round  *followerRound
	kind   followerKind
	client *jsonClient
	// firstDue is the first value that was sent after the session's subscription was confirmed.
	firstDue int
	events   []valueEvent
}

type valueEvent struct {
	Value      int
	IsRetained bool
}

func followerHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		w := NewWorld(Options{
			Seed:    outer.options.Seed,
			Nodes:   followerNodes,
			Durable: true,
			Trace:   outer.options.Trace,
		})
		w.healthHistory.world = w
		w.faultInjector.world = w
		w.params.detachLanes = true
		w.params.maxReplayBufferBytes = 0
		w.params.workerCountBySite = slices.Repeat([]int{3}, followerNodes)

		playFollowerRounds(w)
		outer.counters.LanesStalled += w.counters.LanesStalled
		outer.counters.StartsAhead += w.counters.StartsAhead
		outer.counters.ValuesCleared += w.counters.ValuesCleared
		for _, v := range w.result().Violations {
			outer.reportViolation("%s: at %s", ruleFollowers, v)
		}
	}}
}

func playFollowerRounds(w *World) {
	w.startAll()
	isReady := w.waitFor(nodesReadyTimeout, func() bool {
		return !slices.ContainsFunc(w.sites, func(x *site) bool { return x.process == nil || !x.process.isServing })
	})
	if !isReady {
		w.reportViolation("the nodes do not become ready")
		return
	}
	w.advanceRandomTime(5*time.Second, 6*time.Second)

	for i := range followerRounds {
		r := &followerRound{
			world:          w,
			topic:          fmt.Sprint("price.", i),
			versions:       map[int]float64{},
			hasArrivedLive: map[int]bool{},
		}
		r.play()
	}

	for i := range pageRounds {
		r := &pageRound{world: w, topic: fmt.Sprint("banner.", i)}
		r.play()
	}

	for i, x := range w.sites {
		clearAndPublish(w, x, i, fmt.Sprint("door.", i))
	}
}

// clearAndPublish lets a session of the given event loop clear a topic and retain a value without
// waiting in between, and checks that a new page gets that value.
func clearAndPublish(w *World, at *site, loop int, topic string) {
	const oldValue, newValue = 1, 2

	service := w.connectJSON(at, "realm1")
	service.conn.preferredLoop = new(loop)
	service.request(nil, wamp.Publish, `{"retain":true},%q,[%d]`, topic, oldValue)
	w.advanceRandomTime(time.Second, time.Second)

	service.request(func([]any) {}, wamp.Call, `{},%q,[%q]`, wamp.ProcedureRetainedClear, topic)
	service.request(nil, wamp.Publish, `{"retain":true},%q,[%d]`, topic, newValue)
	w.advanceRandomTime(2*time.Second, 2*time.Second)

	page := (&pageRound{world: w, topic: topic}).openPage(pickRandom(w.random, w.sites))
	w.advanceRandomTime(time.Second, time.Second)
	if page.value != newValue {
		w.reportViolation("a new page gets the value %d of %s, but %d was retained right behind a clear",
			page.value, topic, newValue)
	}

	service.conn.close()
	page.client.conn.close()
}

func (r *followerRound) play() {
	w := r.world
	sites := slices.Clone(w.sites)
	w.random.Shuffle(len(sites), func(i, j int) { sites[i], sites[j] = sites[j], sites[i] })
	source, others := sites[0], sites[1:]

	for i := range r.publishers {
		r.publishers[i] = w.connectJSON(source, "realm1")
		r.publishers[i].conn.preferredLoop = new(1 + i)
	}
	var waiting []*valueFollower
	for _, x := range others {
		r.addFollower(x, ordinaryFollower).follow()
		for _, kind := range []followerKind{ordinaryFollower, ordinaryFollower, keptFollower, secondHandler} {
			waiting = append(waiting, r.addFollower(x, kind))
		}
	}
	w.advanceRandomTime(time.Second, time.Second)

	// These values detach the lanes.
	r.publish(2)
	w.advanceRandomTime(time.Second, time.Second)

	stall := w.randomDuration(100*time.Millisecond, 2*time.Second)
	for _, l := range source.process.loops[1:] {
		l.stallLanes(w.randomDuration(stall/2, stall))
	}
	for _, f := range waiting {
		w.scheduleAfter(w.randomDuration(0, 2*valuesPerRound*valueInterval), f.follow)
	}
	r.publish(valuesPerRound)

	// The last value may follow the stall, or be held up by it.
	w.advanceRandomTime(0, 2*stall)
	r.publish(w.random.IntN(2))
	w.advanceRandomTime(stall+3*time.Second, stall+3*time.Second)

	r.check()
}

func (r *followerRound) publish(count int) {
	for range count {
		r.lastValue++
		r.publishers[r.lastValue%2].request(nil, wamp.Publish, `{"retain":true},%q,[%d]`, r.topic, r.lastValue)
		r.world.advanceRandomTime(valueInterval, 2*valueInterval)
	}
}

func (r *followerRound) addFollower(at *site, kind followerKind) *valueFollower {
	f := &valueFollower{round: r, kind: kind, client: r.world.connectJSON(at, "realm1")}
	f.client.onEvent = f.onEvent
	r.followers = append(r.followers, f)

	switch kind {
	case keptFollower:
		f.client.request(func([]any) {}, wamp.Subscribe, `{"x_keep":true},%q`, wamp.TopicPosition)
		f.client.request(func([]any) {}, wamp.Call, `{},%q,[null,[],[]]`, wamp.ProcedureResume)
	case secondHandler:
		f.client.request(f.onSubscribed, wamp.Subscribe, `{},%q`, r.topic)
	}
	return f
}

func (f *valueFollower) follow() {
	f.client.request(f.onSubscribed, wamp.Subscribe, `{"get_retained":true,"x_corrections":true,"x_keep":%t},%q`,
		f.kind == keptFollower, f.round.topic)
}

func (f *valueFollower) onSubscribed([]any) {
	if f.firstDue == 0 {
		f.firstDue = f.round.lastValue + 1
	}
}

func (f *valueFollower) onEvent(event []any) {
	r := f.round
	args := event[4].([]any)
	if _, isPosition := args[0].(string); isPosition {
		return
	}

	details := event[3].(map[string]any)
	value := firstArgumentAsInt(args)
	e := valueEvent{value, details["retained"] == true}
	f.events = append(f.events, e)

	if e.IsRetained {
		countIf(&r.world.counters.StartsAhead, !r.hasArrivedLive[value-1] && value > 1)
	} else {
		r.hasArrivedLive[value] = true
	}

	version, hasVersion := details["_ver"].(float64)
	if !hasVersion && f.kind == secondHandler { // it has not sent x_corrections yet
		return
	}
	if known, ok := r.versions[value]; !hasVersion || (ok && known != version) {
		r.world.reportViolation("a %s gets the value %d of %s with the version %.0f, and another one with %.0f",
			f.kind, value, r.topic, version, known)
	}
	r.versions[value] = version
}

func (r *followerRound) check() {
	for value := 2; value <= r.lastValue; value++ {
		if r.versions[value] <= r.versions[value-1] {
			r.world.reportViolation("the value %d of %s has no higher version than the one before", value, r.topic)
		}
	}

	for _, f := range r.followers {
		if problem := f.problem(); problem != "" {
			r.world.reportViolation("a %s of %s on %v, for which the value %d is due, %s: %+v",
				f.kind, r.topic, f.client.conn.process, f.firstDue, problem, f.events)
		}
		f.client.conn.close()
	}
}

// problem describes the rule that the follower's events break, or returns "".
func (f *valueFollower) problem() string {
	r := f.round
	if len(f.events) == 0 || f.events[len(f.events)-1].Value != r.lastValue {
		return "does not end with the last value"
	}

	first := f.events[0]
	firstDue := f.firstDue
	if first.IsRetained {
		firstDue = min(firstDue, first.Value+1)
	}
	for value := firstDue; value <= r.lastValue; value++ {
		if !slices.Contains(f.events, valueEvent{Value: value}) {
			return fmt.Sprint("lacks the live event ", value)
		}
	}
	if f.kind == secondHandler {
		return ""
	}

	var latestByPublisher [len(r.publishers)]int
	for _, e := range f.events {
		publisher := e.Value % len(r.publishers)

		// A kept subscription skips only the events of its first value's publisher.
		isSkippable := f.kind != keptFollower || publisher == first.Value%len(r.publishers)
		if e.Value < latestByPublisher[publisher] || (first.IsRetained && isSkippable && e.Value < first.Value) {
			return fmt.Sprint("goes back to ", e.Value)
		}
		latestByPublisher[publisher] = e.Value
	}
	return ""
}
