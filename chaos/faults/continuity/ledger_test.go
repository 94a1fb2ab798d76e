package continuity

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// The clients of a fixture.
const (
	oncePublisher  = iota // at n1
	plainPublisher        // at n2
	subscriber            // the subscriber under test
	witness               // receives t.a and t.b by one prefix
)

// The subscriptions of subscriber. Even events go to t.a, odd ones to t.b.
const (
	topicA = iota
	topicB
	prefix
)

// fixture feeds records into a ledger with one scene, whose faults last from
// 10 s to 50 s.
type fixture struct {
	*ledger
	now     time.Duration
	session uint64
}

func newFixture(p guarantee) *fixture {
	s := &fixture{ledger: &ledger{epoch: time.Unix(1e9, 0)}, now: time.Second, session: 7}
	topics := []string{"t.a", "t.b"}
	s.add(Go, spec{Topics: topics, Once: true})
	s.add(JavaScript, spec{Topics: topics})
	s.add(Go, spec{Patterns: []pattern{{"t.a", "exact"}, {".b", "wildcard"}, {"t.", "prefix"}}})
	s.add(Go, spec{Patterns: []pattern{{"t.", "prefix"}}})
	s.connect(oncePublisher, "n1")
	s.connect(plainPublisher, "n2")
	s.scenes = []*scene{{number: 1, kind: sceneKill, guarantee: p, began: 10 * time.Second, healed: 50 * time.Second,
		timeline: []step{{11 * time.Second, "kill -9, node 1"}}}}
	s.now = 20 * time.Second
	return s
}

func (f *fixture) record(client int, r record) {
	r.Client, r.Millis = client, f.epoch.Add(f.now).UnixMilli()
	f.take(r)
}

func (f *fixture) connect(client int, node string) {
	f.record(client, record{Type: recordConnected, URL: "ws://gate/ws?client=0&node=" + node, Complete: true})
}

func (f *fixture) send(publisher, n int) { f.record(publisher, record{Type: recordSent, N: n}) }

// publish sends events, has them acknowledged, and delivers them to the witness.
func (f *fixture) publish(publisher int, events ...int) {
	for _, n := range events {
		f.send(publisher, n)
		f.record(publisher, record{Type: recordAcked, N: n})
		f.receive(witness, 0, publisher, n)
	}
}

func (f *fixture) receive(client, subscription, publisher, n int) {
	f.record(client,
		record{Type: recordEvent, Subscription: subscription, Publisher: publisher, N: n, Session: f.session})
}

// deliver gives events to both matching subscriptions of subscriber.
func (f *fixture) deliver(publisher int, events ...int) {
	for _, n := range events {
		f.receive(subscriber, n%2, publisher, n)
		f.receive(subscriber, prefix, publisher, n)
	}
}

// lose publishes event 0, which reaches every subscription but topicA.
func (f *fixture) lose(publisher int) {
	f.publish(publisher, 0)
	f.receive(subscriber, prefix, publisher, 0)
}

func (f *fixture) gap(subscription int, reason, node string) {
	f.record(subscriber,
		record{Type: recordGap, Subscription: subscription, Reason: reason, Node: node, Complete: reason == "crashed"})
}

func (f *fixture) wait(seconds int) { f.now += time.Duration(seconds) * time.Second }

func TestLedgerFindsPlantedFaults(t *testing.T) {
	loseUnacknowledged := func(s *fixture) {
		s.send(plainPublisher, 0)
		s.receive(witness, 0, plainPublisher, 0)
		s.receive(subscriber, prefix, plainPublisher, 0)
	}
	overtake := func(publisher int) func(*fixture) { // by an event of the publisher's next session
		return func(s *fixture) {
			s.publish(publisher, 0, 1)
			s.session++
			s.deliver(publisher, 1)
			s.session--
			s.deliver(publisher, 0)
		}
	}
	then := func(steps ...func(*fixture)) func(*fixture) {
		return func(s *fixture) {
			for _, step := range steps {
				step(s)
			}
		}
	}
	lose := func(s *fixture) { s.lose(oncePublisher) }
	gap := func(subscription int, reason, node string) func(*fixture) {
		return func(s *fixture) { s.gap(subscription, reason, node) }
	}
	wait := func(seconds int) func(*fixture) { return func(s *fixture) { s.wait(seconds) } }
	skip := func(s *fixture) { // event 2, between two events of one session
		s.publish(oncePublisher, 0, 1, 2, 3, 4)
		s.deliver(oncePublisher, 0, 1)
		s.receive(subscriber, prefix, oncePublisher, 2)
		s.deliver(oncePublisher, 3, 4)
	}
	for name, c := range map[string]struct {
		guarantee guarantee
		play      func(*fixture)
		want      []rule
	}{
		"nothing wrong": {guaranteeNoNotice, func(s *fixture) {
			s.publish(oncePublisher, 0, 1, 2)
			s.deliver(oncePublisher, 0, 1, 2)
		}, nil},
		"duplicate": {guaranteeAnnounced, func(s *fixture) {
			s.publish(oncePublisher, 0)
			s.deliver(oncePublisher, 0)
			s.session++
			s.receive(subscriber, topicA, oncePublisher, 0)
		}, []rule{ruleDuplicate}},
		"event of another topic": {guaranteeAnnounced, func(s *fixture) {
			s.publish(oncePublisher, 0)
			s.deliver(oncePublisher, 0)
			s.receive(subscriber, topicB, oncePublisher, 0)
		}, []rule{ruleStray}},
		"reordering across subscriptions": {guaranteeAnnounced, func(s *fixture) {
			s.publish(plainPublisher, 0, 1)
			s.receive(subscriber, prefix, plainPublisher, 0)
			s.deliver(plainPublisher, 1)
			s.receive(subscriber, topicA, plainPublisher, 0)
		}, []rule{ruleOrder}},
		"sessions with once are ordered": {
			guaranteeAnnounced, overtake(oncePublisher), []rule{ruleOrder, ruleOrder},
		},
		"sessions without once are not ordered": {guaranteeComplete, overtake(plainPublisher), nil},
		"but a drain orders them": {
			guaranteeNoNotice, overtake(plainPublisher), []rule{ruleOrder, ruleOrder},
		},
		"unless the subscriber resumed": {guaranteeNoNotice,
			then(overtake(plainPublisher), wait(1), func(s *fixture) { s.connect(subscriber, "n0") }), nil},

		"loss without a notice": {guaranteeAnnounced, lose, []rule{ruleUnannounced}},
		"loss with a notice":    {guaranteeAnnounced, then(lose, wait(9), gap(topicA, "evicted", "n1")), nil},
		"notice without a node": {guaranteeAnnounced, then(lose, gap(topicA, "not_resumed", "")), nil},
		"notice for another subscription": {
			guaranteeAnnounced, then(lose, gap(prefix, "evicted", "n1")), []rule{ruleUnannounced},
		},
		"notice for another node": {
			guaranteeAnnounced, then(lose, gap(topicA, "evicted", "n2")), []rule{ruleUnannounced},
		},
		"notice for a node that the publisher left long ago": {guaranteeAnnounced,
			then(func(s *fixture) {
				s.connect(oncePublisher, "n3")
			}, wait(9), lose, gap(topicA, "evicted", "n1")), []rule{ruleUnannounced}},
		"notice for the node of a retry": {guaranteeAnnounced, then(func(s *fixture) {
			s.send(oncePublisher, 0)
			s.wait(12)
			s.connect(oncePublisher, "n3")
			s.record(oncePublisher, record{Type: recordAcked})
			s.receive(witness, 0, oncePublisher, 0)
			s.receive(subscriber, prefix, oncePublisher, 0)
		}, gap(topicA, "evicted", "n3")), nil},
		"notice before the publication": {
			guaranteeAnnounced, then(gap(topicA, "evicted", "n1"), wait(1), lose), []rule{ruleUnannounced},
		},
		"unreachable earlier in an outage": {
			guaranteeAnnounced, then(gap(topicA, "unreachable", "n1"), wait(9), lose), nil,
		},
		"unreachable, and a loss after the outage": {guaranteeAnnounced,
			then(gap(topicA, "unreachable", "n1"), wait(31), lose,
				func(s *fixture) { s.scenes[0].ended = time.Minute }), []rule{ruleUnannounced}},
		"notice in the next scene": {guaranteeAnnounced, then(lose, wait(60), gap(topicA, "evicted", "n1"),
			func(s *fixture) { s.scenes[0].ended = time.Minute }), []rule{ruleUnannounced}},
		"notice with the next event": {guaranteeAnnounced, then(skip, gap(topicA, "evicted", "n1")), nil},
		"notice long after the next event": {
			guaranteeAnnounced, then(skip, wait(9), gap(topicA, "evicted", "n1")), []rule{ruleUnannounced},
		},

		"crashed does not cover an acknowledged event": {
			guaranteeComplete, then(lose, gap(topicA, "crashed", "n1")), []rule{ruleUnannounced},
		},
		"crashed covers an unacknowledged event": {
			guaranteeComplete, then(loseUnacknowledged, gap(topicA, "crashed", "n2")), nil,
		},
		"an unacknowledged event needs a notice, too": {
			guaranteeComplete, loseUnacknowledged, []rule{ruleUnannounced},
		},
		"a publication that no node accepted": {guaranteeNoNotice, func(s *fixture) {
			s.send(plainPublisher, 0)
		}, nil},

		"announced loss in a strict scene": {
			guaranteeComplete, then(lose, wait(1), gap(topicA, "evicted", "n1")), []rule{ruleLoss, ruleNotice},
		},
		"false alarm in a strict scene": {guaranteeComplete, gap(topicA, "unreachable", "n1"), []rule{ruleNotice}},
		"incomplete resume in a strict scene": {guaranteeComplete,
			func(s *fixture) { s.record(subscriber, record{Type: recordConnected}) }, []rule{ruleNotice}},
		"crashed in a rolling restart": {guaranteeNoNotice, gap(topicA, "crashed", "n1"), []rule{ruleNotice}},
		"once publication fails": {guaranteeAnnounced,
			func(s *fixture) { s.record(oncePublisher, record{Type: recordFailed}) }, []rule{ruleOnceFailed}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(c.guarantee)
			c.play(s)
			var got []rule
			for _, v := range s.audit(s.scenes...).violations {
				got = append(got, v.rule)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("violations %q, want %q", got, c.want)
			}
			report := newReport(&Config{Keep: true})
			report.take(s.ledger)
			if report.Good() != (c.want == nil) {
				t.Errorf("Good() = %t with violations %q", report.Good(), got)
			}
		})
	}
}

func TestLedgerWaitsForEverySubscriber(t *testing.T) {
	s := newFixture(guaranteeComplete)
	since := s.now
	for _, publisher := range []int{oncePublisher, plainPublisher} {
		s.publish(publisher, 0)
		if client, from, why := s.lagging(since); client != subscriber || from != publisher {
			t.Fatalf("client %d lags behind %d (%s), want %d behind %d", client, from, why, subscriber, publisher)
		}
		s.deliver(publisher, 0)
	}
	if _, _, why := s.lagging(since); why != "" {
		t.Errorf("all clients have caught up, but one %s", why)
	}
	if _, _, why := s.lagging(since + time.Second); why == "" {
		t.Error("earlier events count as recovery")
	}
	s.record(witness, record{Type: recordLost})
	if client, _, _ := s.lagging(since); client != witness {
		t.Error("a client without a session counts as recovered")
	}
}

func TestReportExplainsAViolation(t *testing.T) {
	s := newFixture(guaranteeAnnounced)
	s.lose(oncePublisher)
	s.gap(prefix, "evicted", "n1")
	report := newReport(&Config{Seed: 4711, Keep: true})
	report.take(s.ledger)
	var text strings.Builder
	report.Text(&text)
	for _, want := range []string{
		"unannounced loss at 20s in scene 1", "client 2 (Go, subscriber)",
		"client 0 (Go, publisher with once) is at n1",
		"subscription 0 (exact t.a) lacks event 0 (t.a, sent at 20s, acknowledged at 20s", "kill -9, node 1",
		"gap notice for subscription 2: evicted", "1 unannounced losses", "FAILED with seed 4711",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &text)
		}
	}
}

func TestReportWithoutKeepNeedsLosses(t *testing.T) {
	s := newFixture(guaranteeComplete)
	report := newReport(&Config{})
	report.take(s.ledger)
	if report.Good() {
		t.Error("a run without keep and without losses passes")
	}
	s.lose(plainPublisher)
	report.take(s.ledger)
	if !report.Good() {
		t.Error("a run without keep fails although the ledger saw a loss")
	}
}
