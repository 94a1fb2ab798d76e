package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

func (c *client) hasGap(reason string) bool {
	return slices.ContainsFunc(c.gaps, func(gap any) bool { return gap.(dict)["reason"] == reason })
}

// A firewall makes the source look dead before the subscription begins, so the reader has no cursor
// for it.
func TestPastOfANodeThatSeemedDeadIsNotReplayed(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c")
	replicas, others := w.roles()
	source := others[0]
	reader := replicas[0]
	w.join(source, 0, tenant).keep() // makes the source buffer the room
	w.publishVia(source, "1", "2")
	w.Advance(100 * time.Millisecond)
	w.Reject(source)
	w.SetPartitioned(source, true)
	w.Advance(10 * time.Second)
	c := w.join(reader, 0, tenant).keep()
	c.resumeDirectlyAfterLast(1, func() {
		w.Restore(source)
		w.SetPartitioned(source, false)
	}, source)
	w.publishVia(source, "3")
	w.Advance(5 * time.Second)
	expect(t, c.got, "2", "3")
}

// A crashed node has delivered an event, but has not recorded it. The handler that reads the past
// will not get its retry.
func TestUnrecordedEventIsReportedAfterAnImmediateResume(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c", "d")
	replicas, others := w.roles()
	source := others[0]
	reader := others[1]
	p := w.join(source, 0, tenant)
	c := w.join(reader, 0, tenant).keep()
	for _, n := range replicas {
		w.Hold(source.Name(), n.Name())
	}
	p.send(wamp.Publish, dict{"x_once": []any{"stream", 1}}, room, []string{"1"})
	w.Run()
	w.kill(source)
	w.declareDead(source)
	w.Advance(70 * time.Second) // the worker forgets the arrival, so the result counts as complete
	c.resumeDirectlyAfterLast(5, func() {}, reader)
	p.connect(replicas[0], 0, tenant)
	p.publishOnce(room, 1)
	w.Advance(time.Second)
	if !slices.Contains(c.got, "1") && !c.hasGap("out_of_order") {
		t.Errorf("the handler has %q and the gaps %v", c.got, c.gaps)
	}
}

func TestLastAfterACrashCausesNoNoticeOnAnotherTopic(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c")
	source := w.live[0]
	reader := w.live[1]
	p := w.join(source, 0, tenant)
	c := w.join(reader, 0, tenant).keep()
	c.last(1)
	p.publishOnce(room, 1)
	w.Advance(time.Second)
	w.kill(source)
	w.declareDead(source)
	roomID := c.subscription
	c.subscribe("app.room.2", dict{"x_keep": true}).last(5)
	c.subscription = roomID
	p.connect(reader, 1, tenant)
	p.publishOnce(room, 1, 2)
	w.Advance(time.Second)
	expect(t, c.live, "1", "2")
	if c.hasGap("out_of_order") {
		t.Errorf("a harmless retry causes the gaps %v", c.gaps)
	}
}

// A crashed node has recorded neither event. The client has the second one, and opens the room of
// the first after its resume.
func TestUnrecordedEventIsReportedToASubscriptionThatFollowsTheResume(t *testing.T) {
	const other = "app.room.2"
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c")
	replicas, others := w.roles()
	source := others[0]
	p := w.join(source, 0, tenant)
	c := w.join(source, 0, tenant).keepTopic(other)
	w.Advance(time.Second)
	for _, n := range replicas {
		w.Hold(source.Name(), n.Name())
	}
	p.send(wamp.Publish, dict{"x_once": []any{"stream", 1}}, room, []string{"1"})
	p.send(wamp.Publish, dict{"x_once": []any{"stream", 2}}, other, []string{"2"})
	w.Run()
	w.kill(source)
	w.declareDead(source)
	c.connect(replicas[0], 0, tenant)
	c.keepTopic(other).subscribe(room, dict{"x_keep": true})
	expectDetails(t, c.last(5), `{}`)
	p.connect(replicas[1], 0, tenant)
	p.publishOnce(room, 1)
	w.Advance(time.Second)
	if !slices.Contains(c.got, "1") && !c.hasGap("out_of_order") {
		t.Errorf("the handler has %q and the gaps %v", c.got, c.gaps)
	}
}
