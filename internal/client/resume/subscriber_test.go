package resume

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

type subscriberTest struct {
	*testing.T
	Subscriber[string]
}

// expect compares the pending actions, separated by "; ".
func (st *subscriberTest) expect(want string) {
	st.Helper()
	var got []string
	for a, ok := st.NextAction(); ok; a, ok = st.NextAction() {
		got = append(got, describe(a))
	}
	if text := strings.Join(got, "; "); text != want {
		st.Fatalf("actions:\n got %s\nwant %s", text, want)
	}
}

func describe(a Action[string]) string {
	switch a.Kind {
	case SubscribePositions:
		return "positions"
	case UnsubscribePositions:
		return "no positions"
	case Subscribe:
		return "subscribe " + a.Key
	case FlushPrevious:
		return fmt.Sprint("flush session ", a.Previous.ID)
	case CallResume:
		return "resume " + string(a.Request.Payload(wamp.JSON).Raw)
	case SetTimer:
		return "timer " + a.TimerDelay.String()
	case SubscriptionStarted:
		return "started " + a.Key
	case ReportGap:
		return fmt.Sprint("gap ", a.Gap.Reason, " ", a.Gap.Subscriptions)
	}
	return fmt.Sprint("recovered ", a.Result)
}

// established returns a client whose session 1 holds a (id 10) and b (id 11) at position p1.
func established(t *testing.T) (*subscriberTest, *Session[string]) {
	c := &subscriberTest{T: t}
	s := c.StartSession(1, true)
	c.expect("recovered {0 true false}")
	c.Add("a")
	c.expect("positions; resume [null,[],[]]; subscribe a")
	s.OnSubscribed("a", 10)
	c.expect("")
	s.OnPositionEvent("p0", nil)
	s.OnResumed(Result{Complete: true})
	c.expect("started a")
	c.Add("b")
	s.OnSubscribed("b", 11)
	c.expect("subscribe b; started b")
	s.OnPositionEvent("p1", nil)
	return c, s
}

// rejoin starts a resumable session that is granted a and b.
func (st *subscriberTest) rejoin(id uint64) *Session[string] {
	st.Helper()
	s := st.StartSession(id, true)
	st.expect("positions; subscribe a; subscribe b")
	s.OnSubscribed("a", 10)
	st.expect("")
	s.OnSubscribed("b", 11)
	return s
}

func TestResumeSendsPositionAndSeen(t *testing.T) {
	c, s := established(t)
	s.AcceptEvent(10, 100, false)
	s.OnPositionEvent("p2", nil)
	s.AcceptEvent(10, 101, false)
	s.AcceptEvent(11, 101, false)
	s.AcceptEvent(11, 7, true)
	s.End()
	s = c.rejoin(2)
	c.expect(`resume ["p2",[[10,101],[11,101]],[10,11]],{"was":[1]}`)

	// The connection drops during the replay, before a new position.
	s.AcceptEvent(10, 102, false)
	s.End()
	s = c.rejoin(3)
	c.expect(`resume ["p2",[[10,101],[11,101],[10,102]],[10,11]],{"was":[1,2]}`)
	s.OnPositionEvent("p3", []Gap[uint64]{{Reason: "crashed", Subscriptions: []uint64{10, 11}, Complete: true}})
	s.OnResumed(Result{ReplayedCount: 4, Complete: true, Pending: true})
	c.expect("gap crashed [a b]; started a; started b; recovered {4 true true}")
}

func TestPlannedMoveSwitchesAtTheResumeCall(t *testing.T) {
	c, old := established(t)
	s := c.StartSession(2, true)
	c.expect("positions; subscribe a; subscribe b")
	s.OnSubscribed("a", 10)
	s.OnSubscribed("b", 11)
	c.expect("flush session 1")
	old.OnPositionEvent("p2", nil)
	if !old.AcceptEvent(10, 100, false) || s.AcceptEvent(10, 101, false) {
		t.Error("only the old session delivers before resume")
	}
	s.OnPreviousFlushed()
	c.expect(`resume ["p2",[[10,100]],[10,11]],{"was":[1]}`)
	if old.AcceptEvent(10, 101, false) || !s.AcceptEvent(10, 101, false) {
		t.Error("only the new session delivers after resume")
	}
	old.OnPositionEvent("late", []Gap[uint64]{{Reason: "evicted", Subscriptions: []uint64{10}}})
	old.End()
	c.expect("")
	s.End()
	c.rejoin(3)
	c.expect(`resume ["p2",[[10,100],[10,101]],[10,11]],{"was":[1,2]}`)
}

func TestSubscribedOfAReplacedSessionIsIgnored(t *testing.T) {
	c := &subscriberTest{T: t}
	c.Add("a")
	old := c.StartSession(1, true)
	c.expect("positions; resume [null,[],[]]; subscribe a")
	s := c.StartSession(2, true)
	c.expect(`positions; resume [null,[],[]],{"was":[1]}; subscribe a`)
	if old.OnSubscribed("a", 10) || old.AcceptEvent(10, 100, false) {
		t.Error("the old session delivers")
	}
	s.OnResumed(Result{})
	s.OnSubscribed("a", 10)
	c.expect("recovered {0 true false}; started a")
}

func TestNewAndEndedSubscriptionsAreNotListed(t *testing.T) {
	c, s := established(t)
	s.End()
	c.Remove("b")
	c.Add("b again")
	s = c.StartSession(2, true)
	c.expect("positions; subscribe a; subscribe b again")
	s.OnSubscribed("b again", 11)
	s.OnSubscribed("a", 10)
	c.expect(`resume ["p1",[],[10]],{"was":[1]}`)
	s.OnPositionEvent("p2", []Gap[uint64]{{Reason: NotResumed, Subscriptions: []uint64{11}}})
	s.OnResumed(Result{})
	c.expect("started a; started b again; recovered {0 true false}")
}

func TestNewSubscriptionIsListedOnlyWithALaterPosition(t *testing.T) {
	c, s := established(t)
	c.Remove("b")
	s.End()
	c.Add("b")
	c.rejoinAll(2, map[string]uint64{"a": 10, "b": 11}).End()
	c.expect(`resume ["p1",[],[10]],{"was":[1]}`)

	// In p1, the id 11 still stands for the subscription that has ended.
	s = c.rejoin(3)
	c.expect(`resume ["p1",[],[10]],{"was":[1,2]}`)
	s.OnPositionEvent("p2", nil)
	s.End()
	c.rejoin(4)
	c.expect(`resume ["p2",[],[10,11]],{"was":[1,2,3]}`)
}

func TestGapReachesEveryKeyOfASubscription(t *testing.T) {
	c, s := established(t)
	c.Add("a too")
	s.OnSubscribed("a too", 10)
	c.Remove("b")
	s.OnPositionEvent("p2", []Gap[uint64]{
		{Reason: "evicted", Subscriptions: []uint64{10, 11, 99}},
		{Reason: "dropped", Subscriptions: []uint64{11}},
	})
	c.expect("subscribe a too; started a too; gap evicted [a a too]")
	s.End()
	s = c.rejoinAll(2, map[string]uint64{"a": 10, "a too": 10})
	c.expect(`resume ["p2",[],[10]],{"was":[1]}`)
	s.OnPositionEvent("p3", []Gap[uint64]{{Reason: "unreachable", Subscriptions: []uint64{10}}})
	s.OnResumed(Result{})
	c.expect("gap unreachable [a a too]; started a; started a too; recovered {0 false false}")
}

// rejoinAll starts a resumable session that is granted every subscription.
func (st *subscriberTest) rejoinAll(id uint64, ids map[string]uint64) *Session[string] {
	s := st.StartSession(id, true)
	for _, ok := st.NextAction(); ok; _, ok = st.NextAction() {
	}
	for _, key := range slices.Sorted(maps.Keys(ids)) {
		s.OnSubscribed(key, ids[key])
	}
	return s
}

func TestRetriedSubscriptionDelaysResume(t *testing.T) {
	start := func(t *testing.T) (*subscriberTest, *Session[string]) {
		c, s := established(t)
		s.End()
		s = c.StartSession(2, true)
		s.OnSubscribeRetry("a")
		s.OnSubscribeRetry("b")
		c.expect("positions; subscribe a; subscribe b") // no limit while none is held
		s.OnSubscribed("a", 10)
		s.OnSubscribeRetry("b")
		c.expect("timer 5s")
		return c, s
	}
	t.Run("granted in time", func(t *testing.T) {
		c, s := start(t)
		s.OnSubscribed("b", 11)
		s.OnTimerExpired()
		c.expect(`resume ["p1",[],[10,11]],{"was":[1]}`)
	})
	t.Run("refused for good", func(t *testing.T) {
		c, _ := start(t)
		c.Remove("b")
		c.expect(`resume ["p1",[],[10]],{"was":[1]}`)
	})
	t.Run("granted too late", func(t *testing.T) {
		c, s := start(t)
		s.OnTimerExpired()
		c.expect(`resume ["p1",[],[10]],{"was":[1]}`)
		s.OnPositionEvent("p2", []Gap[uint64]{{Reason: NotResumed, Subscriptions: []uint64{11}}})
		s.OnResumed(Result{})
		c.expect("started a; gap not_resumed [b]; recovered {0 false false}")
		s.OnSubscribed("b", 11)
		c.expect("gap not_resumed [b]; started b") // the gap ends only now
	})
}

func TestResumeFailures(t *testing.T) {
	for uri, want := range map[string]string{
		wamp.ErrInvalidArgument:     `resume [null,[],[]],{"was":[1]}`,
		wamp.ErrPayloadSizeExceeded: `resume [null,[],[]],{"was":[1]}`,
		wamp.ErrNotAuthorized:       "no positions",
		wamp.ErrUnavailable:         `timer 500ms; resume ["p1",[],[10,11]],{"was":[1]}`,
	} {
		c, s := established(t)
		s.End()
		s = c.rejoin(2)
		c.expect(`resume ["p1",[],[10,11]],{"was":[1]}`)
		s.OnResumeFailed(uri)
		s.OnTimerExpired()
		c.expect(want)
		switch uri { // the gap ends only with the response to the request that has followed
		case wamp.ErrUnavailable:
			continue
		case wamp.ErrNotAuthorized:
			s.OnPositionsUnsubscribed()
		default:
			s.OnResumed(Result{Complete: true})
		}
		c.expect("gap not_resumed [a b]; started a; started b; recovered {0 false false}")
	}
}

func TestPlainRouterReportsAGapAtEveryReconnect(t *testing.T) {
	c, old := established(t)
	s := c.StartSession(2, false)
	s.OnSubscribed("a", 10)
	s.OnSubscribed("b", 11)
	c.expect(
		"subscribe a; subscribe b; gap not_resumed [a]; started a; gap not_resumed [b]; started b; recovered {0 false false}",
	)
	old.OnPositionEvent("late", nil)
	if !s.ResumeUnsupported() || !old.AcceptEvent(10, 100, false) || !s.AcceptEvent(10, 100, false) {
		t.Error("the caller hands over between both sessions")
	}
	s.End()
	s = c.StartSession(3, true)
	s.OnResumed(Result{Complete: true})
	c.Remove("b")
	s.OnSubscribed("a", 10)
	c.expect(
		`positions; resume [null,[],[]],{"was":[1,2]}; subscribe a; subscribe b; gap not_resumed [a]; started a; recovered {0 false false}`,
	)
}

func TestDeniedPositionsMakeASessionPlain(t *testing.T) {
	c, s := established(t)
	s.End()
	s = c.StartSession(2, true)
	s.OnSubscribed("a", 10)
	s.OnPositionTopicDenied()
	s.OnSubscribed("b", 11)
	c.expect(
		"positions; subscribe a; subscribe b; gap not_resumed [a]; started a; gap not_resumed [b]; started b; recovered {0 false false}",
	)
}

func TestSeenAndWasAreBounded(t *testing.T) {
	c, s := established(t)
	for i := range uint64(maxSeenEvents + 1) {
		s.AcceptEvent(10, i, false)
	}
	for id := range uint64(maxEarlierSessions + 1) {
		c.rejoinAll(id+2, nil).End()
	}
	s = c.StartSession(99, true)
	s.OnSubscribed("a", 10)
	c.expect(
		`positions; resume [null,[],[]],{"was":[3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18]}; subscribe a; subscribe b; gap not_resumed [a]`,
	)
}

func TestParse(t *testing.T) {
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		_, p := codec.AppendPayload(nil, s, []any{"p", []any{codec.Dict{
			{Key: "reason", Value: "crashed"}, {Key: "subscriptions", Value: []uint64{1 << 53}},
			{Key: "node", Value: "n1"}, {Key: "complete", Value: true},
		}, "malformed"}}, nil)
		position, gaps := ParsePosition(s, p)
		if want := []Gap[uint64]{{"crashed", []uint64{1 << 53}, "n1", true}, {}}; position != "p" ||
			!reflect.DeepEqual(gaps, want) {
			t.Errorf(`parsing a position in %v gave %q with the gaps %+v, want "p" with %+v`, s, position, gaps, want)
		}
		_, p = codec.AppendPayload(nil, s,
			[]any{codec.Dict{{Key: "replayed", Value: 3}, {Key: "pending", Value: true}}}, nil)
		if r := ParseResult(s, p); r != (Result{ReplayedCount: 3, Pending: true}) {
			t.Errorf("parsing a result in %v gave %+v, want 3 events replayed and more pending", s, r)
		}
		if position, gaps := ParsePosition(s, codec.Payload{}); position != "" || gaps != nil {
			t.Errorf("%v: an empty payload gives %q, %+v", s, position, gaps)
		}
	}
}
