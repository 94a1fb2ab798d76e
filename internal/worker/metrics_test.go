package worker_test

import (
	"testing"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// counted returns a histogram's counts by upper bound. "longer" is the last bucket.
func counted(d *session.DurationHistogram) map[string]uint64 {
	out := map[string]uint64{}
	for i, n := range d.Counts {
		bound := "longer"
		if i < len(session.DurationBucketBounds) {
			bound = session.DurationBucketBounds[i].String()
		}
		if n > 0 {
			out[bound] = n
		}
	}
	return out
}

func wantCounted(t *testing.T, d session.DurationHistogram, total time.Duration, want map[string]uint64) {
	t.Helper()
	got := counted(&d)
	for bound, n := range want {
		if got[bound] != n {
			t.Errorf("%d took up to %s, want %d", got[bound], bound, n)
		}
	}
	if len(got) != len(want) || time.Duration(d.Total) != total {
		t.Errorf("%v in all %v, want %v in all %v", got, time.Duration(d.Total), want, total)
	}
}

// A call's time runs from CALL to the caller's final response, of any kind and from any source.
func TestCallTimes(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 1, 0, wamp.CBOR)
	c.SendAndSettle(b, `[64,1,{},"p.q"]`)
	after := func(d time.Duration, subject *routertest.Client, msg string) {
		t.Helper()
		c.Now += int64(d)
		subject.Received = nil
		c.SendAndSettle(subject, msg)
	}
	c.SendAndSettle(a, `[48,1,{},"p.q"]`)
	after(30*time.Millisecond, b, `[70,1,{}]`)
	c.SendAndSettle(a, `[48,2,{},"p.q"]`)
	after(3*time.Millisecond, b, `[8,68,2,{},"com.error"]`)
	c.SendAndSettle(a, `[48,3,{"receive_progress":true},"p.q"]`)
	after(time.Second, b, `[70,3,{"progress":true}]`)
	after(time.Second, b, `[70,3,{}]`)
	c.SendAndSettle(a, `[48,4,{},"p.q"]`)
	after(20*time.Second, a, `[49,4,{"mode":"skip"}]`)
	c.SendAndSettle(a, `[48,5,{},"p.nobody"]`, `[48,6,{},"wamp.session.count"]`)
	c.SendAndSettle(a, `[48,7,{},"p.q"]`)
	c.Now += int64(100 * time.Millisecond)
	c.FeedPeerState(worker.InNodeLost)
	wantCounted(t, c.Nodes[0].Workers[0].Stats().CallTimes, 22*time.Second+133*time.Millisecond,
		map[string]uint64{"50ms": 1, "5ms": 1, "2.5s": 1, "longer": 1, "100µs": 2, "100ms": 1})

	c.FeedPeerState(worker.InNodeUp)
	c.SendAndSettle(a, `[48,8,{},"p.q"]`)
	before := c.Nodes[0].Workers[0].Stats().CallTimes
	c.DisconnectAll()
	if c.Nodes[0].Workers[0].Stats().CallTimes != before {
		t.Error("a call whose caller left was counted as completed")
	}
	if c.Nodes[1].Workers[0].Stats().CallTimes != (session.DurationHistogram{}) {
		t.Error("the callee's node counts calls, too")
	}
}

// Authorizer time is included in the waiting call's time. The authorizer's own call is not counted.
func TestCallTimesWithAuthorizer(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	judge := c.Connect("judge", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(judge, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`, `[64,1,{},"com.auth.ask"]`)
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(a, `[1,"asked",`+routertest.CancelAndProgressFeatures+`]`, `[48,1,{},"com.other"]`)
	c.Now += int64(40 * time.Millisecond)
	c.SendAndSettle(judge, `[70,1,{},[true]]`)
	wantCounted(t, c.Nodes[0].Workers[0].Stats().CallTimes, 40*time.Millisecond, map[string]uint64{"50ms": 1})
}

// A join's time runs from HELLO to WELCOME, including the client's time to authenticate. Failed
// logins are not counted.
func TestJoinTimes(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	for _, ticket := range []string{"sesame", "wrong"} {
		a := c.Connect("a", 0, 0, wamp.JSON, 0)
		c.Now += int64(time.Second) // connected, and silent
		c.SendAndSettle(a, `[1,"ruled",{"authmethods":["ticket"],"authid":"boss","roles":{"caller":{}}}]`)
		c.Now += int64(200 * time.Millisecond)
		c.SendAndSettle(a, `[5,"`+ticket+`",{}]`)
	}
	wantCounted(t, c.Nodes[0].Workers[0].Stats().JoinTimes, 200*time.Millisecond, map[string]uint64{"250ms": 1})
}

// Each realm has its own counts of events and calls.
func TestRealmStats(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	for realm, n := range map[string]int{"r": 1, "r2": 3} {
		a := c.Connect("a", 0, 0, wamp.JSON, 0)
		c.SendAndSettle(a, `[1,"`+realm+`",`+routertest.CancelAndProgressFeatures+`]`,
			`[16,1,{"retain":true,"exclude_me":false},"a.b"]`)
		c.SendAndSettle(a, `[32,2,{"get_retained":true},"a.b"]`)
		for range n {
			c.SendAndSettle(a, `[16,3,{"exclude_me":false},"a.b"]`, `[48,4,{},"p.nobody"]`)
		}
		stats := c.Nodes[0].Workers[0].Stats()
		want := session.RealmStats{Events: uint64(n) + 1, Calls: uint64(n)} // one event was retained
		if got := stats.Realms[c.Nodes[0].Realms.Get(realm).Index]; got != want {
			t.Errorf("%s: %+v, want %+v", realm, got, want)
		}
	}
}
