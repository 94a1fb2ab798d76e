package postgres

import (
	"fmt"
	"slices"
	"testing"

	"kleeblatt/transport/client"
)

func TestNewEventsWaitWhileHeldIsFull(t *testing.T) {
	s := newSite(t)
	node, _ := s.start(1, s.db.URL(), "")
	ann := s.open(node, "ann", news, room)
	bob := s.open(node, "bob", news, room)
	cat := s.open(node, "cat", news)
	s.denied.Store("bob "+room, true)
	s.holdBack("bob")
	first := s.publish(news, 1000)
	secret := s.publish(room, 1000)
	s.publish("app.unheard", 48_000)
	s.awaitAlarm(node, "postgres_held", "50000 events", `user "bob"`, "authorizer")
	s.publish("app.unheard", 49_000)
	s.awaitAlarm(node, "postgres_held", "99000 events")
	s.holdBack("cat")
	fitting := s.publish(news, 1000)
	waiting := s.publish(news, 1000)
	s.awaitAlarm(node, "postgres_held", "100000 events")
	cat.expect(first)

	s.failing.Delete("cat")
	cat.expect(first, fitting)
	ann.expect(first, secret, fitting)
	bob.expect()
	s.failing.Delete("bob")
	bob.expect(first, fitting, waiting)
	cat.expect(first, fitting, waiting)
	ann.expect(first, secret, fitting, waiting)
	s.awaitEmptyQueues()
}

func TestManyRechecks(t *testing.T) {
	s := newSite(t)
	node, _ := s.start(1, s.db.URL(), "")
	pages := []*page{s.open(node, "ann", news), s.open(node, "bob", news), s.open(node, "cat", news)}
	s.sql("SELECT count(kleeblatt.recheck(gen_random_uuid()::text)) FROM generate_series(1, 2000)")
	for i := range 30 { // the users' holds overlap
		s.sql(fmt.Sprintf("SELECT kleeblatt.recheck('%s'), pg_sleep(0.03);", pages[i%3].user) +
			s.events(news, 1+i%4*200))
		if i == 0 {
			pages[0].expectAll()
		}
	}
	for _, g := range pages {
		g.expectAll()
	}
	s.awaitEmptyQueues()
}

// readHistory returns the numbers that wamp.subscription.get_events gives the user, and none if it
// refuses.
func (p *page) readHistory(topic string) (all []int) {
	ctx := p.site.t.Context()
	var id uint64
	found, err := p.Call(ctx, "wamp.subscription.lookup", nil, topic)
	p.site.must(err)
	p.site.must(found.Decode(&id))
	result, err := p.Call(ctx, "wamp.subscription.get_events", nil, id)
	if _, isRefusal := err.(*client.Error); !isRefusal {
		p.site.must(err)
	}
	events := make([]struct {
		Args []int `json:"args"`
	}, result.Len())
	targets := make([]any, len(events))
	for i := range events {
		targets[i] = &events[i]
	}
	p.site.must(result.Decode(targets...))
	for _, e := range events {
		all = append(all, e.Args...)
	}
	return all
}

func (p *page) expectHistory(topic string, want []int) {
	p.site.t.Helper()
	p.site.await(fmt.Sprint(p.user, " to read ", want, " in ", topic), func() (any, bool) {
		got := p.readHistory(topic)
		return got, slices.Equal(got, want)
	})
}

func TestHistoriesStoreHeldEventsOnce(t *testing.T) {
	s := newSite(t)
	_, node := s.start(3, s.db.URL(), `realms: {realm1: {durable: yes, retain_for: never}}
history: ["realm1,app.room.7,per_topic=10", "realm1,app.synced,per_topic=10,disks=2,max_age=1d", "realm1,app.log,events=10"]`)
	topics := []string{room, "app.synced", "app.log"}
	ann := s.open(node, "ann", topics...)
	bob := s.open(node, "bob", topics...)
	cat := s.open(node, "cat", topics...)
	api := s.login(node, "api")
	s.holdBack("bob")
	s.holdBack("cat")
	latest := map[string][]int{}
	var held, direct []int
	for _, topic := range topics {
		s.denied.Store("bob "+topic, true)
		held = append(held, s.publish(topic, 35)...)
		ann.expect(numbers(1, s.last))
		s.awaitSQL("SELECT count(*) FROM kleeblatt.events", "0")
		s.last++ // another publisher's event, which the copies must neither displace nor overtake
		s.must(api.Publish(t.Context(), topic, nil, s.last))
		direct, latest[topic] = append(direct, s.last), numbers(s.last-9, s.last)
		ann.expectHistory(topic, latest[topic])
	}
	bob.expectHistory(room, direct[:1])
	cat.expectHistory(room, direct[:1])

	s.failing.Delete("cat")
	cat.expect(direct, held)
	if cat.ids[len(direct)] != ann.ids[0] {
		t.Error("a held event has another publication id than the one in the history")
	}
	for _, topic := range topics {
		ann.expectHistory(topic, latest[topic])
		cat.expectHistory(topic, latest[topic])
	}
	bob.expectHistory(room, direct[:1])
	s.failing.Delete("bob")
	s.awaitEmptyQueues()
	for _, topic := range topics {
		bob.expectHistory(topic, nil)
	}
	bob.expect(direct)

	for _, p := range s.Nodes {
		p.Stop()
	}
	for _, p := range s.Nodes {
		p.Start()
	}
	s.AwaitMesh()
	for _, user := range []string{"ann", "cat"} {
		s.open(node, user).subscribe(room, 50).subscribe("app.synced", 50).expect(latest[room], latest["app.synced"])
		s.open(node, user).expectHistory("app.log", latest["app.log"])
	}
}

func TestPastJoinsLiveEventsDuringARelease(t *testing.T) {
	s := newSite(t)
	_, node := s.start(3, s.db.URL(), slowRelay+"\nhistory: [\"realm1,app.news,per_topic=1000\"]")
	cat := s.open(node, "cat", news)
	s.holdBack("cat")
	s.publish(news, 900)
	s.awaitSQL("SELECT count(*) FROM kleeblatt.held", "900")
	s.failing.Clear()
	pages := []*page{cat}
	s.await("the release", func() (any, bool) {
		pages = append(pages, s.open(s.Nodes[len(pages)%3], "cat").subscribe(news, 1000))
		return nil, len(cat.numbers()) >= s.last
	})
	s.publish(news, 1)
	for _, g := range pages {
		g.expect(numbers(1, s.last))
	}
}

// pendingRechecks returns a statement that adds rechecks which the relay leaves pending.
func pendingRechecks(authID string, count int) string {
	return fmt.Sprintf(
		"INSERT INTO kleeblatt.rechecks (authid, retry_at) SELECT %s, 'infinity' FROM generate_series(1, %d);",
		authID, count)
}

func TestPendingRechecksCostOnlyTheirUsers(t *testing.T) {
	s := newSite(t)
	_, node := s.start(2, s.db.URL(),
		`history: ["realm1,app.room.7,per_topic=20,bytes=12KiB", "realm1,app.log,events=20,bytes=12KiB"]`)
	ann := s.open(node, "ann", news, room, "app.log")
	bob := s.open(node, "bob", news)
	for range 2 {
		s.sql(pendingRechecks("'bob'", 1) + s.events(news, 3))
		ann.expect(numbers(1, s.last))
	}
	s.sql("DELETE FROM kleeblatt.rechecks WHERE serial = 1")
	s.awaitSQL("SELECT count(*) FROM kleeblatt.held", "3")
	bob.expect(numbers(1, 3)) // these were chosen before the second recheck
	s.sql("DELETE FROM kleeblatt.rechecks")
	bob.expectAll()

	s.sql(pendingRechecks("gen_random_uuid()", 350))
	ann.expectHistory(room, s.publish(room, 20))
	ann.expectHistory("app.log", s.publish("app.log", 20))
}
