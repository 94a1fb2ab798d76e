package sim

import (
	"testing"
	"time"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// hear delivers a node event to the watcher s.
func (l *ledger) hear(s *session, topic string, args ...any) {
	m := &codec.Message{}
	m.Options.Topic = []byte(topic)
	_, m.Payload = codec.AppendPayload(nil, s.serializer, args, nil)
	l.onNodeEvent(s, m)
}

// For each node, up and down events must alternate, and a partition event may name only nodes that
// are down.
func TestNodeEvents(t *testing.T) {
	type event struct {
		topic string
		args  []any
	}
	up := func(n string) event { return event{tables.TopicNodeUp, []any{n}} }
	down := func(n string) event { return event{tables.TopicNodeDown, []any{n}} }
	cut := func(n ...any) event { return event{tables.TopicPartition, []any{n}} }
	heal := event{tables.TopicHeal, nil}

	for _, c := range []struct {
		name   string
		events []event
		want   int // violations
	}{
		{"down and up again", []event{up("n01"), down("n01"), cut("n01"), up("n01"), heal, down("n01"), cut("n01")}, 0},
		{"subscribed during a partition", []event{heal, up("n02"), down("n01")}, 0},
		{
			"two nodes in sequence",
			[]event{down("n01"), cut("n01"), down("n02"), cut("n01", "n02"), up("n01"), cut("n02")}, 0,
		},
		{"up twice", []event{up("n01"), up("n01")}, 1},
		{"down twice", []event{down("n01"), down("n01")}, 1},
		{"partitioned while up", []event{up("n01"), cut("n01")}, 1},
		{"the same twice", []event{cut("n01"), cut("n01")}, 1},
		{"healed twice", []event{heal, heal}, 1},
		{"an empty partition", []event{cut()}, 1},
		{"no node name", []event{{tables.TopicNodeUp, nil}}, 1},
		{"an unknown topic", []event{{"kleeblatt.other", nil}}, 1},
		{"a loss without a fault", []event{{tables.TopicLinkGap, []any{"n01", uint64(3)}}}, 1},
		{"a loss after a fault", []event{{tables.TopicLinkGap, []any{"n02", uint64(3)}}}, 0},
	} {
		l := newLedger(func() int64 { return int64(time.Minute) })
		l.faultLevel = func(a, b int, _, _ int64) faultLevel {
			if max(a, b) == 2 {
				return faultLevelLossy
			}
			return faultLevelHealthy
		}
		s := &session{serializer: wamp.JSON}

		for _, w := range c.events {
			l.hear(s, w.topic, w.args...)
		}

		if len(l.violations) != c.want {
			t.Errorf("%s: the node events caused the violations %v, want %d of them", c.name, l.violations, c.want)
		}
	}
}

// A watcher must receive a conflict event for each registration that its node revokes, and for no
// other.
func TestConflictLosersAreReported(t *testing.T) {
	at := func(s int64) int64 { return s * int64(time.Second) }
	for _, c := range []struct {
		name     string
		revoked  int64
		reported bool
		since    int64 // when the watcher subscribed
		want     int
	}{
		{"revoked and reported", at(50), true, at(10), 0},
		{"revoked without an event", at(50), false, at(10), 1},
		{"revoked just after the watcher subscribed", at(50), false, at(49), 0},
		{"reported but not revoked", 0, true, at(10), 1},
	} {
		l := newLedger(func() int64 { return at(100) })
		l.faultLevel = func(int, int, int64, int64) faultLevel { return faultLevelHealthy }
		watcher := &session{serializer: wamp.CBOR, metaEventsBySession: map[uint64]*sessionMetaEvents{}}
		callee := &session{id: 7, state: sessionOpen}
		for _, p := range []pattern{{wamp.Exact, topicLeave}, {wamp.Exact, topicJoin}, patternNodeEvents} {
			watcher.allSubscriptions = append(watcher.allSubscriptions, &subscription{pattern: p, grantedAt: c.since})
		}

		p := testProcedures[0].pattern
		r := &registration{pattern: p, session: callee, grantedAt: at(20), revokedAt: c.revoked, endedAt: c.revoked}
		l.registrations[p] = []*registration{r}
		l.sessionsByID[callee.id] = callee
		l.sessions = []*session{watcher, callee}
		if c.revoked == 0 {
			callee.registrations = l.registrations[p]
		}

		if c.reported {
			now := l.clock
			l.clock = func() int64 { return at(50) }
			l.hear(watcher, tables.TopicConflict, codec.Dict{
				{Key: "session", Value: callee.id}, {Key: "procedure", Value: p.uri},
				{Key: "outcome", Value: "revoked"},
			})
			l.clock = now
		}
		l.checkNodeEvents()

		if len(l.violations) != c.want {
			t.Errorf("%s: the check of conflicts found the violations %v, want %d of them",
				c.name, l.violations, c.want)
		}
	}
}

// At the end of a run, a healed node must not report another healed node as unreachable.
func TestHealedNodesSeeEachOther(t *testing.T) {
	for _, c := range []struct {
		name string
		back bool
		cut  string
		want int
	}{
		{"all nodes are up", true, "n01", 0}, {"a healed node is down", false, "n01", 1},
		{"only a broken node is down", false, "n02", 0},
	} {
		l := newLedger(func() int64 { return int64(100 * time.Second) })
		l.faultLevel = func(int, int, int64, int64) faultLevel { return faultLevelHealthy }
		watcher := &session{
			serializer:          wamp.MsgPack,
			state:               sessionOpen,
			metaEventsBySession: map[uint64]*sessionMetaEvents{},
		}
		watcher.allSubscriptions = []*subscription{{grantedAt: 1}, {grantedAt: 1}}
		l.sessions = []*session{watcher}

		l.hear(watcher, tables.TopicNodeDown, c.cut)
		l.hear(watcher, tables.TopicPartition, []any{c.cut})
		if c.back {
			l.hear(watcher, tables.TopicNodeUp, c.cut)
			l.hear(watcher, tables.TopicHeal)
		}
		(&randomClients{ledger: l, healedNodes: []int{0, 1}}).checkHealedNodesSeenUp()

		if len(l.violations) != c.want {
			t.Errorf("%s: the check of healed nodes found the violations %v, want %d of them",
				c.name, l.violations, c.want)
		}
	}
}
