package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

const (
	subscriptionRevoked = `[35,0,`
	registrationRevoked = `[67,0,`
	tokenRenewed        = `"expires_in"`
)

func TestRecheckEndsOnlyWhatIsDenied(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a", "b", "c")
	w.addAuthorizer(0, "other")
	bob := []*simtest.Tenant{
		w.member(0, "bob", "board.1", "board.2"), w.member(1, "bob", "board.1", "board.2"),
		w.member(1, "bob", "board.1", "board.2"),
	}
	ann := w.member(2, "ann", "board.1")
	namesake, _ := w.loginAs(2, "other", w.token("bob"), allFeatures)
	w.expect(namesake, `[32,1,{},"board.1"]`, "[33,")

	w.isAllowed["bob board.1"] = false
	w.isAllowed["ann board.1"] = false
	w.lookups = nil
	w.recheck("bob")
	w.publish("board.1", "board.2")
	for _, c := range bob {
		w.received(c, subscriptionRevoked, `["board.2"]`)
	}
	w.received(ann, `["board.1"]`)
	w.received(namesake)
	if slices.ContainsFunc(w.lookups, func(key string) bool { return !strings.HasPrefix(key, "bob ") }) {
		t.Errorf("the authorizer was called for %q", w.lookups)
	}

	w.isAllowed["bob board.1"] = true // the denial is cached now
	w.recheck("bob")
	w.expect(bob[1], `[32,2,{},"board.1"]`, "[33,")
}

func TestRecheckEndsEveryKindOfGrant(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a", "b")
	ann := w.member(0, "ann", "will.kept", "will.lost", "room")
	bob := w.member(1, "bob")
	for _, uri := range []string{"board.", "room", "tool", "job", "will.kept", "will.lost"} {
		w.isAllowed["bob "+uri] = true
	}
	w.expect(bob, `[32,1,{"match":"prefix","x_keep":true},"board."]`, "[33,")
	w.expect(bob, `[64,3,{},"tool"]`, "[65,")
	w.expect(bob, `[64,4,{},"job"]`, "[65,")
	w.expect(bob, `[64,5,{},"kleeblatt.run.job.n1"]`, "[65,")
	w.expect(bob, `[48,6,{},"wamp.session.add_testament",["will.kept",["kept"]]]`, "[50,")
	w.expect(bob, `[48,7,{},"wamp.session.add_testament",["will.lost",["lost"]]]`, "[50,")
	w.expect(bob, `[32,2,{"x_presence":true},"room"]`, "[33,")
	w.pass(time.Second)
	bob.Take()

	for _, uri := range []string{"board.", "room", "job", "will.lost"} {
		w.isAllowed["bob "+uri] = false
	}
	w.recheck("bob")
	w.received(bob, subscriptionRevoked, subscriptionRevoked, registrationRevoked, registrationRevoked)
	w.publish("board.1")
	w.expect(w.backend, `[48,1,{},"job"]`, wamp.ErrNoSuchProcedure)
	if members := w.expect(ann, `[48,1,{},"kleeblatt.presence.list",["room"]]`, "[50,"); strings.Contains(members,
		"bob") {
		t.Errorf("bob is still a member: %s", members)
	}
	w.backend.Send([]byte(`[48,1,{},"tool"]`))
	w.received(bob, "[68,")
	bob.Leave()
	w.received(ann, `["kept"]`)
}

func TestRecheckEndsASessionWithoutRevocationSupportAfterItsTestaments(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a")
	ann := w.member(0, "ann", "board.1")
	bob, _ := w.loginAs(0, "boards", w.token("bob"), noFeatures)
	w.isAllowed["bob board.1"] = true
	w.isAllowed["bob board.2"] = true
	w.expect(bob, `[32,1,{},"board.2"]`, "[33,")
	w.expect(bob, `[48,2,{},"wamp.session.add_testament",["board.1",["last words"]]]`, "[50,")
	clear(w.isAllowed)
	w.delay = func() time.Duration {
		if w.lookups[len(w.lookups)-1] == "bob board.1" {
			return time.Second
		}
		return 0
	}
	w.recheck("bob")
	w.received(bob, wamp.CloseKilled)
	w.received(ann)
}

func TestRecheckRepeatsADecisionInFlight(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a", "b")
	bob := w.member(1, "bob")
	w.isAllowed["bob board.1"] = true
	w.delay = constantDelay(time.Second)
	bob.Send([]byte(`[32,1,{},"board.1"]`))
	w.serve()
	w.isAllowed["bob board.1"] = false
	w.recheck("bob")
	w.pass(3 * time.Second)
	w.received(bob, wamp.ErrNotAuthorized)
	w.expect(bob, `[32,2,{},"board.1"]`, wamp.ErrNotAuthorized)
}

func TestRecheckRepeatsTheDecisionsOfARenewal(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a")
	bob := w.member(0, "bob", "board.1")
	w.delay = constantDelay(time.Second)
	w.renew(bob, "bob", `,"plan":"gold"`)
	w.serve()
	w.isAllowed["bob board.1"] = false
	w.delay = constantDelay(2 * time.Second)
	w.recheck("bob")
	w.publish("board.1")
	w.pass(3 * time.Second)
	w.received(bob, subscriptionRevoked, tokenRenewed)
}

// Node c is slow, so the requests wait for it while the recheck runs on node b.
func TestRecheckEndsPendingRequests(t *testing.T) {
	for name, request := range map[string]string{
		"subscribe":      `[32,1,{"x_barrier":5000},"board.1"]`,
		"kept subscribe": `[32,1,{"x_keep":true},"board.1"]`,
		"register":       `[64,1,{},"board.1"]`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newBoardWorld(t, "a", "b", "c")
			bob := w.member(1, "bob")
			w.isAllowed["bob board.1"] = true
			w.Hold("c", "b")
			bob.Send([]byte(request))
			w.pass(50 * time.Millisecond)
			w.received(bob)
			w.isAllowed["bob board.1"] = false
			w.recheck("bob")
			w.Release("c", "b")
			w.pass(time.Second)
			w.publish("board.1")
			w.received(bob, wamp.ErrNotAuthorized)

			w.isAllowed["bob board.1"] = true
			w.recheck("bob")
			if got := w.expect(bob, request, "["); strings.HasPrefix(got, "[8,") {
				t.Errorf("after the right was restored: %s", got)
			}
		})
	}
}

func TestRecheckEndsAPendingHistoryRead(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a", "b", "c")
	bob := w.member(1, "bob")
	w.isAllowed["bob chat.1"] = true
	id := decode(t, w.expect(bob, `[32,1,{},"chat.1"]`, "[33,"))[2]
	w.Hold("c", "b")
	bob.Send(fmt.Appendf(nil, `[48,2,{},%q,[%s]]`, wamp.ProcedureGetEvents, id))
	w.expect(bob, fmt.Sprintf(`[34,3,%s]`, id), "[35,3]")
	w.isAllowed["bob chat.1"] = false
	w.recheck("bob")
	w.publish("chat.1")
	w.Release("c", "b")
	w.pass(time.Second)
	w.received(bob, `[8,48,2,{},"`+wamp.ErrNotAuthorized)
}

func TestOnlyAnExplicitDenialRevokes(t *testing.T) {
	for name, fail := range map[string]func(w *boardWorld){
		"error":        func(w *boardWorld) { w.isDown = true },
		"timeout":      func(w *boardWorld) { w.delay = constantDelay(time.Hour) },
		"unregistered": func(w *boardWorld) { w.authorizers[0].Leave() },
	} {
		for _, trigger := range []string{"recheck", "renewal"} {
			t.Run(name+" in a "+trigger, func(t *testing.T) {
				t.Parallel()
				w := newBoardWorld(t, "a", "b")
				w.isCacheable = false
				bob := w.member(1, "bob", "board.1", "board.2")
				w.isAllowed["bob board.1"] = false
				fail(w)
				if trigger == "recheck" {
					w.recheck("bob", "b")
				} else {
					w.renew(bob, "bob")
					w.received(bob, tokenRenewed)
				}
				w.pass(time.Minute)
				w.publish("board.1", "board.2")
				w.received(bob, `["board.1"]`, `["board.2"]`)
				if failed := bob.Loop.Worker().Stats().RechecksFailed; failed < 4 || failed > 30 {
					t.Errorf("%d attempts have failed in a minute, want retries with a backoff", failed)
				}

				w.isDown = false
				w.delay = nil
				w.addAuthorizer(0, "boards")
				w.pass(22 * time.Second)
				w.publish("board.1", "board.2")
				w.received(bob, subscriptionRevoked, `["board.2"]`)
				w.lookups = nil
				w.pass(20 * time.Second)
				if len(w.lookups) > 0 {
					t.Errorf("the node still retries: %q", w.lookups)
				}
			})
		}
	}
}

func TestRecheckIsIncompleteWithoutEveryNode(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a", "b", "old")
	bob := w.member(1, "bob", "board.1")
	w.Nodes[2].Cluster().Mesh().RemoveHandler(wire.RequestRecheckUser)
	w.isAllowed["bob board.1"] = false
	w.SetPartitioned(w.Nodes[1], true)
	w.recheck("bob", "b", "old")
	w.SetPartitioned(w.Nodes[1], false)
	w.pass(2 * time.Second)
	w.recheck("bob", "old")
	w.received(bob, subscriptionRevoked)
}

func TestSlowRecheckIsIncompleteAndContinues(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a", "b")
	var topics []string
	for i := range 400 {
		topics = append(topics, fmt.Sprint("board.", i))
	}
	bob := w.member(1, "bob", topics...)
	ann := w.member(1, "ann", "board.1")
	clear(w.isAllowed)
	w.delay = constantDelay(4 * time.Second)
	w.backend.Send([]byte(recheckCall("bob")))
	w.pass(time.Second)
	if len(w.responses) != 64 {
		t.Errorf("%d calls are in flight, want the limit", len(w.responses))
	}
	w.expect(w.joinBackend(0, "boards"), recheckCall("ann"), w.recheckResult())
	w.received(ann, subscriptionRevoked)
	w.received(w.backend)
	w.pass(time.Minute)
	w.received(w.backend, w.recheckResult("b"))
	w.received(bob, slices.Repeat([]string{subscriptionRevoked}, len(topics))...)
}

func TestFrequentRechecksAndRenewalsDoNotKeepAGrant(t *testing.T) {
	for _, trigger := range []string{"recheck", "renewal"} {
		t.Run(trigger, func(t *testing.T) {
			t.Parallel()
			w := newBoardWorld(t, "a")
			w.isCacheable = false
			bob := w.member(0, "bob", "board.1")
			clear(w.isAllowed)
			w.delay = constantDelay(time.Second)
			for range 15 {
				if trigger == "recheck" {
					w.joinBackend(0, "boards").Send([]byte(recheckCall("bob")))
				} else {
					w.renew(bob, "bob")
				}
				w.pass(200 * time.Millisecond)
			}
			if got := bob.Take(); !strings.Contains(got, subscriptionRevoked) {
				t.Errorf("got %s", got)
			}
		})
	}
}

func TestOutdatedDenialDoesNotRevokeARestoredGrant(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a")
	bob := w.member(0, "bob", "board.1")
	w.isAllowed["bob board.1"] = false
	w.delay = constantDelay(time.Second)
	w.joinBackend(0, "boards").Send([]byte(recheckCall("bob")))
	w.serve()
	w.isAllowed["bob board.1"] = true
	w.delay = nil
	w.recheck("bob")
	w.pass(2 * time.Second)
	w.publish("board.1")
	w.received(bob, `["board.1"]`)
}

func TestRenewalRechecksThroughTheCacheWithoutPausingTheSession(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a")
	bob := w.member(0, "bob", "board.1", "board.2")
	w.isAllowed["bob board.1"] = false
	w.lookups = nil
	w.renew(bob, "bob")
	w.pass(31 * time.Second)
	if len(w.lookups) > 0 {
		t.Errorf("the cached decisions were not used: %q", w.lookups)
	}
	w.delay = constantDelay(time.Second)
	w.renew(bob, "bob")
	w.renew(bob, "bob")
	w.received(bob, tokenRenewed, tokenRenewed, tokenRenewed)
	w.pass(2 * time.Second)
	w.publish("board.1", "board.2")
	w.received(bob, subscriptionRevoked, `["board.2"]`)
}

func TestEndingSessionsDiscardsDecisionsOnAllNodes(t *testing.T) {
	call := func(procedure string, args func(session uint64) string) func(*boardWorld, uint64) {
		return func(w *boardWorld, session uint64) {
			w.expect(w.backend, fmt.Sprintf(`[48,1,{},%q,[%s]]`, procedure, args(session)), "[50,")
		}
	}
	text := func(s string) func(uint64) string { return func(uint64) string { return s } }
	for name, end := range map[string]func(w *boardWorld, session uint64){
		"kill":             call(wamp.ProcedureSessionKill, func(session uint64) string { return fmt.Sprint(session) }),
		"kill_by_authid":   call(wamp.ProcedureSessionKillByAuthID, text(`"bob"`)),
		"kill_by_authrole": call(wamp.ProcedureSessionKillByAuthRole, text(`"user"`)),
		"user.revoke":      call(wamp.ProcedureRevokeUser, text(`"bob"`)),
		"token.revoke":     call(wamp.ProcedureRevokeToken, text(`"bob"`)),
		"kill_all": func(w *boardWorld, session uint64) {
			call(wamp.ProcedureSessionKillAll, text(""))(w, session)
			w.addAuthorizer(0, "boards")
		},
		"operator": func(w *boardWorld, session uint64) {
			w.Nodes[0].Later(0, func() { w.Nodes[0].Meta().EndSession(session, "", func(error) {}) })
			w.Run()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newBoardWorld(t, "a", "b", "c")
			for i := range 6 { // each worker caches the decision
				w.member(i/2, "bob", "board.1").Leave()
			}
			bob, session := w.loginAs(1, "boards", w.token("bob"), allFeatures)
			w.isAllowed["bob board.1"] = false
			end(w, session)
			w.received(bob, "[6,")
			w.pass(time.Second)
			for i := range 6 {
				c, _ := w.loginAs(i/2, "boards", w.token("bob", `,"jti":"new"`), allFeatures)
				w.expect(c, `[32,1,{},"board.1"]`, wamp.ErrNotAuthorized)
			}
		})
	}
}

func TestRecheckNeedsAnExactRuleAndAnAuthID(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a")
	w.isAllowed["bob "+wamp.ProcedureRecheckUser] = true
	w.expect(w.member(0, "bob"), recheckCall("ann"), "only an exact rule")
	w.expect(w.backend, recheckCall(""), wamp.ErrInvalidArgument)
}

// BenchmarkRecheck measures a call from its CALL to its RESULT, with the work of three nodes and
// the authorizer on one thread. The user has a session with ten subscriptions on each node, and
// 10,000 other sessions have one each.
func BenchmarkRecheck(b *testing.B) {
	w := newBoardWorld(b, "a", "b", "c")
	for i := range 10_000 {
		w.member(i%3, fmt.Sprint("user", i), fmt.Sprint("board.", i%100))
	}
	for node := range w.Nodes {
		w.member(node, "bob", strings.Fields("b.0 b.1 b.2 b.3 b.4 b.5 b.6 b.7 b.8 b.9")...)
	}
	w.lookups = nil
	for b.Loop() {
		w.recheck("bob")
	}
	b.ReportMetric(float64(len(w.lookups))/float64(b.N), "authorizer-calls/op")
}

func TestHangingRechecksLeaveCallsForOtherUsers(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a")
	for i := range 40 {
		w.member(0, fmt.Sprint("user", i), "board.1", "board.2", "board.3", "board.4", "board.5")
	}
	bob := w.member(0, "bob", "board.1", "board.2")
	w.delay = constantDelay(time.Minute)
	for i := range 40 {
		w.joinBackend(0, "boards").Send([]byte(recheckCall(fmt.Sprint("user", i))))
	}
	w.pass(time.Second)
	w.delay = nil
	clear(w.isAllowed)
	w.backend.Send([]byte(recheckCall("bob")))
	w.pass(100 * time.Millisecond)
	w.received(bob, subscriptionRevoked, subscriptionRevoked)
}
