package integration

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// absentWorld is a boardWorld whose node c becomes absent.
type absentWorld struct {
	*boardWorld
	absent   *simtest.Node
	comeBack func()
}

const absentNode = 2

func newAbsentWorld(t *testing.T) *absentWorld {
	w := &absentWorld{boardWorld: newBoardWorld(t, "a", "b", "c")}
	w.absent = w.Nodes[absentNode]
	w.reload(nil, auth.Rule{URI: "news", Allow: auth.ActionsOf(auth.Subscribe)})
	w.Latency = boardStep
	return w
}

// stall stops the node's process. Its connections stay open.
func (w *absentWorld) stall() {
	all := w.Loops
	w.Loops = all[:len(all)-len(w.absent.Loops)]
	w.comeBack = func() { w.Loops = all }
}

func (w *absentWorld) partition() {
	w.Isolated["c"] = true
	for _, l := range w.absent.Loops {
		for _, c := range l.Conns {
			if c.Remote != nil {
				c.Silent = true
				c.Remote.Silent = true
			}
		}
	}
	w.comeBack = func() { w.Restore(w.absent) }
}

func (w *absentWorld) reportAlive(isAlive bool) {
	for _, n := range w.Nodes[:absentNode] {
		w.SetMember(n, w.absent, isAlive)
	}
}

func (w *absentWorld) forgetAfter(d time.Duration) {
	w.T.Helper()
	w.reportAlive(false)
	w.Advance(d)
	w.expect(w.backend, fmt.Sprintf(`[48,1,{},%q,["c"]]`, wamp.ProcedureForget), "[50,")
}

// remove takes all permissions from bob, and calls a procedure that has to complete without the
// absent node.
func (w *absentWorld) remove(procedure string) {
	w.T.Helper()
	for key := range w.isAllowed {
		w.isAllowed[key] = !strings.HasPrefix(key, "bob ") || procedure != wamp.ProcedureRecheckUser
	}
	w.expect(w.backend, fmt.Sprintf(`[48,1,{},%q,["bob"]]`, procedure), `"of":2,"unconfirmed":[]`)
}

// rejoin lets the node return, and calls each in every step of the given time.
func (w *absentWorld) rejoin(d time.Duration, each func(step int)) {
	each(0)
	w.Run()
	w.comeBack()
	w.reportAlive(true)
	for step := 1; step <= int(d/boardStep); step++ {
		each(step)
		w.pass(boardStep)
	}
}

func send(c *simtest.Tenant, format string, args ...any) { c.Send(fmt.Appendf(nil, format, args...)) }

// accessRoute is one way in which data reaches a user. join returns the user's repeated requests.
type accessRoute struct {
	join func(w *absentWorld, c *simtest.Tenant) (requests []string)
	emit string // the source's message, with a request id to fill in
}

func subscribeWith(options string, requests ...string) func(*absentWorld, *simtest.Tenant) []string {
	return func(w *absentWorld, c *simtest.Tenant) (filledIn []string) {
		subscribed := w.expect(c, `[32,1,`+options+`,"chat.1"]`, "[33,")
		id := regexp.MustCompile(`\[33,1,(\d+)`).FindStringSubmatch(subscribed)[1]
		for _, request := range requests {
			filledIn = append(filledIn, strings.ReplaceAll(request, "ID", id))
		}
		return filledIn
	}
}

func keep(w *absentWorld, c *simtest.Tenant) []string {
	send(c, `[32,1,{"x_keep":true},%q]`, wamp.TopicPosition)
	send(c, `[48,2,{},%q,[null]]`, wamp.ProcedureResume)
	w.pass(time.Second)
	send(c, `[32,3,{"x_keep":true},"chat.1"]`)
	send(c, `[32,4,{"x_keep":true},"news"]`)
	w.pass(time.Second)
	return nil
}

const publishSecret = `[16,%d,{"retain":true},"chat.1",["secret %[1]d"]]`

var accessRoutes = map[string]accessRoute{
	"live events":     {subscribeWith(`{}`), `[16,%d,{},"chat.1",["secret"]]`},
	"newest events":   {subscribeWith(`{"x_newest":100}`), publishSecret},
	"kept events":     {keep, publishSecret},
	"retained events": {subscribeWith(`{}`, `[32,%d,{"get_retained":true},"chat.1"]`), publishSecret},
	"history":         {subscribeWith(`{}`, `[48,%d,{},"wamp.subscription.get_events",[ID]]`), publishSecret},
	"last events":     {subscribeWith(`{}`, `[48,%d,{},"kleeblatt.session.last",[ID,5]]`), publishSecret},
	"presence":        {subscribeWith(`{"x_presence":true}`), `[32,%d,{"x_presence":{"secret":1}},"chat.1"]`},
	"member list": {
		subscribeWith(`{}`, `[48,%d,{},"kleeblatt.presence.list",["chat.1"]]`),
		`[32,%d,{"x_presence":{"secret":1}},"chat.1"]`,
	},
	"invocations": {func(w *absentWorld, c *simtest.Tenant) []string {
		w.expect(c, `[64,1,{"invoke":"roundrobin"},"chat.1"]`, "[65,")
		return nil
	}, `[48,%d,{},"chat.1",["secret"]]`},
}

func (w *absentWorld) user(node int, name string) *simtest.Tenant {
	w.isAllowed[name+" chat.1"] = true
	return w.member(node, name)
}

func TestRemovedUserGetsNothingWhenForgottenNodeReturns(t *testing.T) {
	t.Parallel()
	for outage, disappear := range map[string]func(*absentWorld){
		"short stall": func(w *absentWorld) {
			w.stall()
			w.forgetAfter(6 * time.Second)
		},
		"long stall": func(w *absentWorld) {
			w.stall()
			w.forgetAfter(40 * time.Second)
		},
		"partition": func(w *absentWorld) {
			w.partition()
			w.forgetAfter(40 * time.Second)
		},
	} {
		for _, procedure := range []string{wamp.ProcedureRecheckUser, wamp.ProcedureRevokeUser} {
			for name, route := range accessRoutes {
				t.Run(outage+"/"+procedure+"/"+name, func(t *testing.T) {
					if testing.Short() && outage != "short stall" {
						t.Skip("not in the sample for -short")
					}
					testRemovedUser(t, disappear, procedure, route)
				})
			}
		}
	}
}

func TestRemovedUserGetsNothingThroughARelay(t *testing.T) {
	t.Parallel()
	var absent *simtest.Node
	testRemovedUser(t, func(w *absentWorld) {
		absent = w.absent
		w.Hold("a", "c")
		w.Hold("c", "a")
		w.Advance(10 * time.Second)
		w.stall()
		w.forgetAfter(10 * time.Second)
	}, wamp.ProcedureRecheckUser, accessRoutes["live events"])
	if got := absent.Peer("a").Info().Link; got != "relay" {
		t.Errorf("the link is %q, want a relay", got)
	}
}

func testRemovedUser(t *testing.T, disappear func(*absentWorld), procedure string, route accessRoute) {
	w := newAbsentWorld(t)
	source := w.user(0, "carol")
	alice := w.user(absentNode, "alice")
	bob := w.user(absentNode, "bob")
	route.join(w, alice)
	requests := route.join(w, bob)
	w.pass(time.Second)
	disappear(w)
	w.remove(procedure)
	send(source, route.emit, 9)
	w.pass(100 * time.Millisecond)
	w.delay = constantDelay(300 * time.Millisecond)
	w.rejoin(2*time.Second, func(step int) {
		send(source, route.emit, 10+step)
		for _, request := range requests {
			send(alice, request, 10+step)
			send(bob, request, 10+step)
		}
	})
	if got := bob.Take(); strings.Contains(got, "secret") ||
		(!strings.Contains(got, wamp.ErrNotAuthorized) && !strings.Contains(got, wamp.ErrRevoked)) {
		t.Errorf("the removed user got %.500s", got[max(strings.Index(got, "secret")-100, 0):])
	}
	if got := alice.Take(); !strings.Contains(got, "secret") {
		t.Errorf("the remaining user got only %.500s", got)
	}
}

func TestKeptEventsWaitForTheAuthorizer(t *testing.T) {
	t.Parallel()
	w := newAbsentWorld(t)
	alice := w.user(absentNode, "alice")
	keep(w, alice)
	w.stall()
	w.forgetAfter(6 * time.Second)
	w.delay = constantDelay(time.Second)
	w.rejoin(2*time.Second, func(step int) { send(w.backend, publishSecret, 1+step) })
	w.pass(time.Second)
	if got := alice.Take(); strings.Count(got, "secret") != 201 || strings.Contains(got, "dropped") {
		t.Errorf("got %d of 201 events: %.1000s", strings.Count(got, "secret"), got)
	}
}

func TestGrantStaysQuarantinedWhileItsAuthorizerFails(t *testing.T) {
	t.Parallel()
	w := newAbsentWorld(t)
	alice := w.user(absentNode, "alice")
	local := w.joinBackend(absentNode, "boards")
	keep(w, alice)
	w.partition()
	w.forgetAfter(6 * time.Second)
	w.isDown = true
	w.rejoin(10*time.Second, func(int) {})
	alice.Take()
	send(local, `[16,1,{},"chat.1",["local"]]`)
	w.publish("chat.1", "news")
	w.pass(time.Second)
	got := alice.Take()
	for text, want := range map[string]bool{
		`["chat.1"]`: false,
		`["news"]`:   true,
		`["local"]`:  true,
		`"dropped"`:  true,
	} {
		if strings.Contains(got, text) != want {
			t.Errorf("contains %s: want %t, got %s", text, want, got)
		}
	}
	w.isDown = false
	w.pass(20 * time.Second)
	w.publish("chat.1")
	if got := alice.Take(); strings.Count(got, `["chat.1"]`) != 1 {
		t.Errorf("after the authorizer has recovered: %s", got)
	}
}

// Whenever a recheck completes during the return, the node either takes part in it or decides
// afterwards.
func TestRecheckWhileForgottenNodeReturns(t *testing.T) {
	t.Parallel()
	for removalStep := 0; removalStep < 30; removalStep += testutil.Workload(1, 5) {
		w := newAbsentWorld(t)
		w.addAuthorizer(absentNode, "boards")
		bob := w.member(absentNode, "bob", "chat.1")
		w.partition()
		w.forgetAfter(6 * time.Second)
		isComplete := false
		w.rejoin(2*time.Second, func(step int) {
			result := w.backend.Take()
			isComplete = isComplete || strings.Contains(result, `"unconfirmed":[]`)
			if isComplete {
				send(w.backend, publishSecret, 1)
			} else if step == removalStep || result != "" {
				clear(w.isAllowed)
				send(w.backend, "%s", recheckCall("bob"))
			}
		})
		if !isComplete {
			t.Fatalf("step %d: the recheck never completes", removalStep)
		}
		w.received(bob, wamp.ErrNotAuthorized)
	}
}

func TestRevokedUserCannotCallThroughReturningNode(t *testing.T) {
	t.Parallel()
	w := newAbsentWorld(t)
	w.reload(nil, auth.Rule{URI: "load", Allow: auth.ActionsOf(auth.Call)})
	callee := w.joinBackend(0, "boards")
	bob := w.user(absentNode, "bob")
	w.expect(callee, `[64,1,{},"load"]`, "[65,")
	w.pass(time.Second)
	w.stall()
	w.forgetAfter(6 * time.Second)
	w.remove(wamp.ProcedureRevokeUser)
	w.rejoin(time.Second, func(step int) {
		send(bob, `[48,%d,{},"load"]`, 1+step)
		for _, m := range regexp.MustCompile(`\[68,(\d+)`).FindAllStringSubmatch(callee.Take(), -1) {
			send(callee, `[70,%s,{},["secret"]]`, m[1])
		}
	})
	if got := bob.Take(); strings.Contains(got, "secret") || !strings.Contains(got, wamp.ErrRevoked) {
		t.Errorf("the revoked user got %s", got)
	}
}

func TestNodeIsNotifiedLongAfterItWasForgotten(t *testing.T) {
	t.Parallel()
	w := newAbsentWorld(t)
	bob := w.member(absentNode, "bob", "chat.1")
	w.stall()
	w.forgetAfter(time.Minute)
	w.remove(wamp.ProcedureRecheckUser)
	w.Advance(45 * time.Minute)
	w.rejoin(3*time.Second, func(int) { send(w.backend, publishSecret, 1) })
	w.received(bob, wamp.ErrNotAuthorized)
}

func TestOrdinaryChangesOfMembersCallNoAuthorizer(t *testing.T) {
	t.Parallel()
	w := newAbsentWorld(t)
	w.member(0, "alice", "chat.1")
	w.member(absentNode, "bob", "chat.1")
	w.lookups = nil
	for _, disappear := range []func(){w.stall, w.partition, func() { w.Reject(w.absent) }} {
		disappear()
		w.reportAlive(false)
		w.Advance(10 * time.Second)
		w.rejoin(5*time.Second, func(int) {})
	}
	w.Kill(w.Nodes[1])
	w.Advance(time.Minute)
	w.StartCluster(2, "d")
	w.pass(5 * time.Second)
	if len(w.lookups) > 0 {
		t.Errorf("the authorizer was called for %q", w.lookups)
	}
}
