//go:build linux

package patterns

import (
	"errors"
	"fmt"
	"slices"
)

// A pattern is a piece of application code. play returns an error if the application would go
// wrong, and fails the test if it cannot be played.
type pattern struct {
	name  string
	needs ability
	play  func(*round) error
}

var (
	plain    = fields{}
	ordinary = fields{"keep": false}
	kept     = fields{"keep": true}
)

var patterns = []pattern{
	{"two POSTs", requests, with(ordinary, twoPosts)},
	{"two POSTs with keep", requests, with(kept, twoPosts)},
	{"callee posts and returns", sessions, calleePostsAndReturns},
	{"retain and read", requests, retainAndRead},

	{"event after SUBSCRIBED", requests, with(ordinary, eventAfterSubscribed)},
	{"event after SUBSCRIBED with keep", requests, with(kept, eventAfterSubscribed)},
	{"call after REGISTERED", sessions, with(plain, callAfterRegistered)},
	{"call after a shared REGISTERED", sessions, with(fields{"invoke": "roundrobin"}, callAfterRegistered)},
	{"successor after UNREGISTERED", sessions, successorAfterUnregistered},
	{"successor after GOODBYE", sessions, successorAfterGoodbye},

	{"subscribe and call at once", pipelining, with(ordinary, subscribeAndCall)},
	{"subscribe and call at once with keep", pipelining, with(kept, subscribeAndCall)},
	{"subscribe and publish at once", pipelining, with(ordinary, subscribeAndPublish)},
	{"subscribe and publish at once with keep", pipelining, with(kept, subscribeAndPublish)},

	{"members after a join and a leave", sessions, membersAfterJoinAndLeave},
	{"sessions after WELCOME", sessions, sessionsAfterWelcome},
}

// with sets the options of a pattern's subscription or registration.
func with(options fields, play func(*round, fields) error) func(*round) error {
	return func(r *round) error { return play(r, options) }
}

// twoPosts checks that a backend's awaited POSTs arrive in their order.
func twoPosts(r *round, options fields) error {
	topic := r.uri("order")
	events := r.b.subscribe(r.t, topic, everywhere(options))

	bridge(r.a.address()).publish(r.t, topic, "created", plain)
	bridge(r.b.address()).publish(r.t, topic, "updated", plain)

	return r.expect(events, "created", "updated")
}

// calleePostsAndReturns checks that a callee's event precedes its result. A library may run a
// handler after it has returned a later result, so the caller marks the result with an event.
func calleePostsAndReturns(r *round) error {
	callee, caller := r.a.(*session), r.b.(*session)
	topic, procedure := r.uri("changes"), r.uri("save")
	registration := callee.register(r.t, procedure, everywhere(plain))
	events := caller.subscribe(r.t, topic, everywhere(ordinary))

	call := caller.start(r.t, "call", fields{"procedure": procedure})
	err := callee.serve(r.t, registration, call, func() {
		bridge(callee.address()).publish(r.t, topic, "saved", plain)
	})
	if err != nil {
		return err
	}
	caller.publish(r.t, topic, "returned", fields{"exclude_me": false})

	return r.expect(events, "saved", "returned")
}

// retainAndRead checks that a new subscriber starts with the value that has been acknowledged.
func retainAndRead(r *round) error {
	topic := r.uri("configuration")

	// An earlier release acknowledges at once, so the old value could still win against the new
	// one.
	seen := r.a.subscribe(r.t, topic, everywhere(ordinary))
	r.b.publish(r.t, topic, "old", fields{"retain": true, "exclude_me": false})
	if err := r.expect(seen, "old"); err != nil {
		return err
	}

	r.a.publish(r.t, topic, "new", fields{"retain": true})
	events := r.b.subscribe(r.t, topic, fields{"get_retained": true, "keep": false})

	return r.expect(events, "new")
}

func eventAfterSubscribed(r *round, options fields) error {
	topic := r.uri("news")

	events := r.a.subscribe(r.t, topic, options)
	r.b.publish(r.t, topic, "first", plain)

	return r.expectArrival(events, "first", r.b, topic)
}

func callAfterRegistered(r *round, options fields) error {
	callee, caller := r.a.(*session), r.b.(*session)
	procedure := r.uri("service")

	registration := callee.register(r.t, procedure, options)
	call := caller.start(r.t, "call", fields{"procedure": procedure})

	return callee.serve(r.t, registration, call, func() {})
}

func successorAfterUnregistered(r *round) error {
	callee, successor := r.a.(*session), r.b.(*session)
	procedure := r.uri("service")
	registration := callee.register(r.t, procedure, everywhere(plain))

	callee.end(r.t, "unregister", registration)

	_, err := successor.start(r.t, "register", fields{"procedure": procedure}).result(r.t)
	return err
}

func successorAfterGoodbye(r *round) error {
	callee, successor := r.newSession(r.a), r.b.(*session)
	procedure := r.uri("service")
	callee.register(r.t, procedure, everywhere(plain))

	callee.close(r.t)

	_, err := successor.start(r.t, "register", fields{"procedure": procedure}).result(r.t)
	return err
}

// subscribeAndCall checks that a new page gets the first event of the job that it starts, although
// it does not wait for SUBSCRIBED.
func subscribeAndCall(r *round, options fields) error {
	page, service := r.newSession(r.a), r.b.(*session)
	defer page.close(r.t)
	topic, procedure := r.uri("progress"), r.uri("start")
	registration := service.register(r.t, procedure, everywhere(plain))

	subscription := page.start(r.t, "subscribe", fields{"topic": topic, "options": options})
	call := page.start(r.t, "call", fields{"procedure": procedure})
	err := service.serve(r.t, registration, call, func() { service.publish(r.t, topic, "started", plain) })
	if err != nil {
		return err
	}

	return r.expectArrival(subscription.await(r.t).events, "started", service, topic)
}

// subscribeAndPublish checks that a new page gets its own event and the reaction to it, although it
// does not wait for SUBSCRIBED.
func subscribeAndPublish(r *round, options fields) error {
	page := r.newSession(r.a)
	defer page.close(r.t)
	questions, answers := r.uri("questions"), r.uri("answers")
	received := r.b.subscribe(r.t, questions, everywhere(ordinary))

	own := page.start(r.t, "subscribe", fields{"topic": questions, "options": options})
	reactions := page.start(r.t, "subscribe", fields{"topic": answers, "options": options})
	page.publish(r.t, questions, "question", fields{"exclude_me": false})
	if err := r.expect(received, "question"); err != nil {
		return err
	}
	r.b.publish(r.t, answers, "answer", plain)

	return errors.Join(
		r.expectArrival(own.await(r.t).events, "question", page, questions),
		r.expectArrival(reactions.await(r.t).events, "answer", r.b, answers))
}

// membersAfterJoinAndLeave reads one list through a session, and the other over HTTP.
func membersAfterJoinAndLeave(r *round) error {
	player := r.b.(*session)
	topic := r.uri("lobby")

	room := player.start(r.t, "join", fields{"topic": topic}).await(r.t)
	if members := r.list(r.a, "kleeblatt.presence.list", topic); len(members) != 1 {
		return fmt.Errorf("after the join, the members are %v, want one", members)
	}

	player.end(r.t, "leave", room)
	if members := r.list(bridge(r.a.address()), "kleeblatt.presence.list", topic); len(members) != 0 {
		return fmt.Errorf("after the leave, the members are %v, want none", members)
	}
	return nil
}

func sessionsAfterWelcome(r *round) error {
	before := r.list(r.a, "wamp.session.list")

	newcomer := r.newSession(r.b)
	defer newcomer.close(r.t)
	after := r.list(r.a, "wamp.session.list")

	isNew := func(id any) bool { return !slices.Contains(before, id) }
	if !slices.ContainsFunc(after, isNew) {
		return fmt.Errorf("the list of %d sessions lacks the new one", len(after))
	}
	return nil
}
