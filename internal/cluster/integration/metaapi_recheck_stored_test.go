package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/wamp"
)

func (w *boardWorld) startRecheck(user, want string) {
	w.T.Helper()
	w.expect(w.backend, fmt.Sprintf(`[48,1,{},%q,[%q],{"wait":false,"unknown":1}]`, wamp.ProcedureRecheckUser, user),
		want)
}

func TestSurplusArgumentsAreReportedAfterTheFirstIsApplied(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ procedure, kwargs, effect string }{
		{wamp.ProcedureRecheckUser, `{}`, subscriptionRevoked},
		{wamp.ProcedureRecheckUser, `{"wait":false}`, subscriptionRevoked},
		{wamp.ProcedureRevokeUser, `{}`, wamp.ErrRevoked},
		{wamp.ProcedureRevokeToken, `{}`, wamp.ErrRevoked},
	} {
		w := newBoardWorld(t, "a")
		ann := w.member(0, "ann", "board.1")
		bob := w.member(0, "bob", "board.1")
		clear(w.isAllowed)
		got := w.expect(w.backend, fmt.Sprintf(`[48,1,{},%q,["ann","bob",7],%s]`, c.procedure, c.kwargs),
			wamp.ErrInvalidArgument)
		if !strings.Contains(got, "bob") || !strings.Contains(got, "argument 3 (7)") {
			t.Errorf("the error does not name the ignored arguments: %s", got)
		}
		w.received(ann, c.effect)
		w.received(bob)
	}
}

func TestStoredRecheckOutlastsAFailingAuthorizer(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a", "b")
	user := strings.Repeat("b", revocation.MaxIDBytes)
	bob := w.member(1, user, "board.1", "board.2")
	w.isAllowed[user+" board.1"], w.isDown, w.delay = false, true, constantDelay(time.Second)
	calledAt := w.Now
	w.startRecheck(user, `{},[{"stored":2,"of":2,"unconfirmed":[]}]`)
	if w.Now-calledAt >= int64(time.Second) {
		t.Error("the call has waited for the authorizer")
	}
	w.pass(3 * time.Second)
	w.received(bob)
	w.isDown = false
	w.pass(6 * time.Second)
	w.received(bob, subscriptionRevoked)
	if n := w.Nodes[1].Sample().Cluster.Revocations; n != 0 {
		t.Errorf("the node reports %d revocations", n)
	}
	w.expect(w.backend, fmt.Sprintf(`[48,1,{},%q,["bob"],{"wait":"no"}]`, wamp.ProcedureRecheckUser),
		"must be a boolean")
}

func TestFrequentStoredRechecksKeepNoGrantAlive(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a")
	bob := w.member(0, "bob", "board.1")
	w.delay = constantDelay(300 * time.Millisecond)
	for range 15 {
		w.startRecheck("bob", `"unconfirmed":[]`)
		w.pass(100 * time.Millisecond)
		clear(w.isAllowed)
	}
	w.received(bob, subscriptionRevoked)
}

func TestStoredRecheckReachesANodeThatReturns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ absence, clockSkew time.Duration }{
		"soon":              {absence: time.Minute},
		"with a fast clock": {absence: time.Minute, clockSkew: 2 * revocation.RecheckRetention},
		"after the expiry":  {absence: revocation.RecheckRetention + 2*time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newAbsentWorld(t)
			w.addAuthorizer(1, "boards")
			bob := w.member(absentNode, "bob", "board.1", "board.2")
			w.partition()
			w.Skew = map[string]time.Duration{"c": c.clockSkew}
			w.isAllowed["bob board.1"] = false
			w.startRecheck("bob", `{"stored":2,"of":3,"unconfirmed":[]}`)
			w.Kill(w.Nodes[0])
			w.Advance(c.absence)
			w.received(bob)
			w.comeBack()
			w.pass(40 * time.Second)
			w.received(bob, subscriptionRevoked)
			w.lookups = nil
			w.pass(70 * time.Second)
			if len(w.lookups) > 0 {
				t.Errorf("the recheck is repeated: %q", w.lookups)
			}
		})
	}
}

func TestRecheckThatOnlyOneNodeStoresIsUnconfirmed(t *testing.T) {
	t.Parallel()
	w := newAbsentWorld(t)
	w.backend = w.joinBackend(absentNode, "boards")
	w.partition()
	w.startRecheck("bob", `{"complete":false},[{"stored":1,"of":3,"unconfirmed":["a","b"]}]`)
}
