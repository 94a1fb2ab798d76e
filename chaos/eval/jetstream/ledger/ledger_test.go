package ledger

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// record builds a ledger with two publishers, a and b, which publish one event
// per second. b's three events are acknowledged. Of a's five, the fourth is
// refused and the fifth has an unknown outcome.
//
// Each view lists one subscriber's input: an event such as a0, "gap" or
// "complete" for a notice after all publications, or "early-gap" for one before
// the second.
func record(views ...string) *Ledger {
	l := new(Ledger)
	for _, outcomes := range [][]Outcome{
		{Acknowledged, Acknowledged, Acknowledged, Refused, Unknown},
		{Acknowledged, Acknowledged, Acknowledged},
	} {
		p := l.AddPublisher(0)
		for i, outcome := range outcomes {
			due := time.Duration(i) * time.Second
			p.Record(Publication{Due: due, Done: due + time.Millisecond, Outcome: outcome})
		}
	}
	for _, view := range views {
		s := l.AddSubscriber(0, l.Publishers())
		for word := range strings.FieldsSeq(view) {
			switch word {
			case "gap", "complete":
				s.Notify(word, word == "complete", time.Minute)
			case "early-gap":
				s.Notify("gap", false, time.Second/2)
			default:
				s.Deliver(ID{Publisher: int32(word[0] - 'a'), Sequence: int32(word[1] - '0')}, time.Minute)
			}
		}
	}
	return l
}

func TestAuditDetectsEachViolation(t *testing.T) {
	const (
		all        = "a0 a1 a2 b0 b1 b2"
		withoutOne = "a0 a2 b0 b1 b2"
		lostAt     = time.Second + time.Millisecond
	)
	gap := map[string]int{"gap": 1}
	for _, test := range []struct {
		name  string
		views []string
		want  Audit
	}{
		{"no violation", []string{all, all}, Audit{}},
		{"an unknown publication may arrive", []string{all + " a4", all}, Audit{}},
		{"silent loss", []string{all, withoutOne}, Audit{Lost: 1, LostSilently: 1, FirstLost: lostAt}},
		{
			"loss of the last event", []string{"a0 a1 a2 b0 b1"},
			Audit{Lost: 1, LostSilently: 1, FirstLost: lostAt + time.Second},
		},
		{
			"an announced loss is still a loss", []string{withoutOne + " gap"},
			Audit{Lost: 1, FirstLost: lostAt, Notices: gap},
		},
		{"a notice without a loss", []string{all + " gap"}, Audit{Notices: gap}},
		{"a complete notice announces nothing", []string{withoutOne + " complete"},
			Audit{Lost: 1, LostSilently: 1, FirstLost: lostAt, Notices: map[string]int{"complete": 1}}},
		{"an earlier notice announces nothing", []string{"early-gap " + withoutOne},
			Audit{Lost: 1, LostSilently: 1, FirstLost: lostAt, Notices: gap}},
		{"another subscriber's notice announces nothing", []string{withoutOne + " gap", withoutOne},
			Audit{Lost: 1, LostSilently: 1, FirstLost: lostAt, Notices: gap}},
		{"duplicate", []string{all, all + " a1"}, Audit{Duplicates: 1}},
		{"a publisher's order", []string{"a0 a2 a1 b0 b1 b2"}, Audit{OutOfOrder: 1}},
		{"order across subscribers", []string{all, "a0 a1 b0 a2 b1 b2"}, Audit{OrderConflicts: 1}},
		{"a refused event arrives", []string{all + " a3"}, Audit{RefusedDelivered: 1}},
		{"events that were never published", []string{all + " b3 c0"}, Audit{Unexpected: 2}},
	} {
		t.Run(test.name, func(t *testing.T) {
			got := record(test.views...).Audit()
			want := test.want
			want.Acknowledged = 6
			want.Expected = 6
			want.Refused = 1
			want.Unknown = 1
			want.Deliveries = got.Deliveries
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got  %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestSubscriberOfOnePublisher(t *testing.T) {
	l := record()
	s := l.AddSubscriber(0, l.Publishers()[1:])
	for _, id := range []ID{{1, 0}, {0, 0}, {1, 1}, {1, 2}} {
		s.Deliver(id, time.Minute)
	}
	if got := l.Audit(); got.Expected != 3 || got.Lost != 0 || got.Unexpected != 1 {
		t.Errorf("got %+v, want 3 expected, none lost and 1 unexpected", got)
	}
}

func TestOnlyExpectsEventsOfItsPeriod(t *testing.T) {
	l := record("", "b1")
	got := l.Only(l.subscribers[1], Period{time.Second, 2 * time.Second}).Audit()
	if got.Expected != 2 || got.Lost != 1 {
		t.Errorf("got %+v, want 2 expected and 1 lost", got)
	}
}

func TestTiming(t *testing.T) {
	const s = time.Second
	var l Ledger
	stalled := l.AddPublisher(0)
	l.AddPublisher(1)
	live := l.AddSubscriber(0, l.Publishers())
	l.AddSubscriber(1, l.Publishers())
	for _, p := range []Publication{
		{Due: 0, Done: 0, Outcome: Acknowledged},
		{Due: 1 * s, Done: 2 * s, Outcome: Refused},
		{Due: 2 * s, Done: 5 * s, Outcome: Acknowledged},
		{Due: 3 * s, Done: 5 * s, Outcome: Acknowledged},
	} {
		if p.Outcome == Acknowledged {
			live.Deliver(stalled.Next(), p.Done+s)
		}
		stalled.Record(p)
	}

	// The stalls begin within the period and end after it. A refusal does not end one.
	got := l.Timing(Period{0, 4 * s}, 0)
	if got.AcknowledgementStall != 5*s || got.DeliveryStall != 5*s {
		t.Errorf("got stalls of %v and %v, want 5 s each", got.AcknowledgementStall, got.DeliveryStall)
	}
	if want := (Latency{Median: 2 * s, P99: 3 * s, Max: 3 * s}); got.AcknowledgementLatency != want ||
		got.DeliveryLatency.Max != 4*s {
		t.Errorf("got latencies %+v and %+v, want them to count from when the events were due",
			got.AcknowledgementLatency, got.DeliveryLatency)
	}
	if want := []int{0, 0, 1, 0, 0, 0, 0, 0}; !slices.Equal(got.Timeline, want) || got.Acknowledgements != 1 {
		t.Errorf("got timeline %v and %d acknowledgements, want %v and 1", got.Timeline, got.Acknowledgements, want)
	}
	if got := l.Timing(Period{0, 4 * s}, 1); got.AcknowledgementStall != 4*s || got.DeliveryStall != 4*s {
		t.Errorf("clients that never get anything have stalls of %v and %v, want the whole period",
			got.AcknowledgementStall, got.DeliveryStall)
	}
}
