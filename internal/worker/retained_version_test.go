package worker_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

type versionedEvent struct {
	id       uint64
	Version  uint64 `json:"_ver"`
	Original uint64 `json:"_original"`
}

func lastEventOf(t *testing.T, c *routertest.Client) (e versionedEvent) {
	t.Helper()
	m := c.Received[len(c.Received)-1]
	if err := json.Unmarshal([]byte(m), &[]any{nil, nil, &e.id, &e}); err != nil || !strings.HasPrefix(m, "[36,") {
		t.Fatalf("the last message is %s, want an event: %v", m, err)
	}
	return e
}

func feedLiveValue(c *routertest.Cluster, f *wire.Frame, version uint64) {
	if version != 0 {
		f.SetVersion(version)
	}
	c.Nodes[0].Feed(0, worker.Input{Kind: worker.InFrame, Node: 1, Bytes: wire.AppendFrame(nil, f)})
	c.Settle()
}

func advanceTwoSeconds(c *routertest.Cluster) {
	for range 40 {
		c.Now += int64(50 * time.Millisecond)
		c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		c.Settle()
	}
}

func TestPublicationHasOneVersion(t *testing.T) {
	c := routertest.New(t, 2, 2, 0, session.Limits{})
	c.Now += int64(time.Second)
	publisher, live, other := c.Join("p", 0, 0, wamp.JSON), c.Join("l", 1, 0, wamp.JSON), c.Join("o", 1, 1, wamp.JSON)
	c.SendAndSettle(live, `[32,1,{"x_corrections":true},"t"]`)
	c.SendAndSettle(other, `[32,1,{"get_retained":true},"t"]`)

	var previous uint64
	for _, options := range []string{`{"retain":true,"_ver":5}`, `{"retain":true,"exclude_authrole":["x"]}`} {
		c.SendAndSettle(publisher, `[16,1,`+options+`,"t"]`)
		late := c.Join("late", 0, 1, wamp.JSON)
		c.SendAndSettle(late, `[32,1,{"get_retained":true,"x_corrections":true},"t"]`)

		version := lastEventOf(t, live).Version
		if version <= max(previous, 5) {
			t.Errorf("%s: the version is %d, after %d", options, version, previous)
		}
		if stored := lastEventOf(t, late).Version; stored != version {
			t.Errorf("%s: the stored version is %d, and the live one %d", options, stored, version)
		}
		if got := lastEventOf(t, other).Version; got != 0 {
			t.Errorf("%s: a subscriber without x_corrections gets the version %d", options, got)
		}
		previous = version
	}

	c.SendAndSettle(publisher, `[16,1,{},"t"]`)
	if got := lastEventOf(t, live).Version; got != 0 {
		t.Errorf("an event without retain has the version %d", got)
	}
}

func TestVersionsOfOtherEvents(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	page := c.Join("page", 0, 0, wamp.JSON)
	addRemoteValue(t, c.Nodes[0].Retention, valueFrame("t", 1), 1<<40)
	c.SendAndSettle(page, `[32,1,{"get_retained":true,"x_corrections":true},"t"]`)
	stored := lastEventOf(t, page)

	feedLiveValue(c, valueFrame("t", 2), 0)
	if got := lastEventOf(t, page).Version; got != wamp.UnknownVersion {
		t.Errorf("the event of an older node has the version %d, want %d", got, wamp.UnknownVersion)
	}

	advanceTwoSeconds(c)
	if got := lastEventOf(t, page); got.id == stored.id || got.Original != stored.id || got.Version != stored.Version {
		t.Errorf("the correction is %+v, want a new id for %+v", got, stored)
	}

	testament := valueFrame("t", 3)
	testament.Kind = wire.PublishTestament
	feedLiveValue(c, testament, 0)
	if got := lastEventOf(t, page); got.id != 3 || got.Version != stored.Version {
		t.Errorf("the testament is %+v, want the version of %+v", got, stored)
	}
}

// The event comes from a node whose clock is ahead, and its table change has not arrived.
func TestResponseToAnEventHasAHigherVersion(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	page := c.Join("page", 0, 0, wamp.JSON)
	c.SendAndSettle(page, `[32,1,{"x_corrections":true},"t"]`)
	feedLiveValue(c, valueFrame("t", 1), 1<<56)
	first := lastEventOf(t, page).Version

	c.SendAndSettle(page, `[16,2,{"retain":true,"exclude_me":false},"t"]`)

	if second := lastEventOf(t, page).Version; second <= first {
		t.Errorf("the response has the version %d, after %d", second, first)
	}
}

// The values 1 and 2 precede the SUBSCRIBE, and 3 and 4 follow it. The tables have all of them
// before the replay reaches their topics.
func TestLaterPageHidesOnlyEarlierEvents(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	n := c.Nodes[0]
	page := &dashboard{Client: c.Join("page", 0, 0, wamp.JSON)}
	addRemoteValue(t, n.Retention, valueFrame("t.a", 2), 2)
	n.Realms.HybridClock().Observe(2)
	page.setCongested(true)
	c.SendAndSettle(page.Client, `[32,1,{"get_retained":true,"match":"prefix"},"t."]`)
	addRemoteValue(t, n.Retention, valueFrame("t.b", 4), 4)
	page.setCongested(false)
	c.Settle()

	feedLiveValue(c, valueFrame("t.a", 1), 1)
	feedLiveValue(c, valueFrame("t.b", 3), 3)
	advanceTwoSeconds(c)

	if got, want := valuesOf(page.Client), "2 4 3 4"; got != want {
		t.Errorf("got the values %s, want %s", got, want)
	}
}
