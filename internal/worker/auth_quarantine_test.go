package worker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

func beginQuarantine(n *routertest.Node) uint64 {
	number := n.Realms.BeginQuarantine()
	n.Feed(0, worker.Input{Kind: worker.InQuarantine, ID: number})
	return number
}

func sweepQuarantine(n *routertest.Node, number uint64, forgottenFor time.Duration) {
	for sweep := worker.NewQuarantineSweep(number, forgottenFor); !sweep.Done(); {
		n.Feed(0, worker.Input{Kind: worker.InRevocationSweep, Sweep: sweep})
	}
	n.Cluster.Settle()
}

// getsRemoteEvent reports whether a subscriber gets an event that is published on the second node.
func getsRemoteEvent(c *routertest.Cluster, subscriber *routertest.Client) bool {
	subscriber.Received = nil
	c.SendAndSettle(c.Connect("p", 1, 0, wamp.JSON, 0), revocable, `[16,1,{},"hr.pay"]`)
	return len(subscriber.Received) > 0
}

func TestQuarantineCoversNewSessionsUntilItsOwnSweep(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	n := c.Nodes[0]
	n.Reload(realmWith(allowing("hr.")))
	first := beginQuarantine(n)
	second := beginQuarantine(n)
	a := joined(c, revocable, `[32,1,{},"hr.pay"]`)
	for _, number := range []uint64{first, second} {
		sweepQuarantine(n, number, 0)
		if got := getsRemoteEvent(c, a); got != (number == second) {
			t.Errorf("after sweep %d: gets events is %t", number, got)
		}
	}
}

func TestQuarantineSparesOpenRealms(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	a := joined(c, revocable, `[32,1,{},"hr.pay"]`)
	beginQuarantine(c.Nodes[0])
	if !getsRemoteEvent(c, a) {
		t.Error("an anonymous session without rules misses events")
	}
}

// A peer publishes the testament of an open session during a partition. That session would never
// get it, so the quarantine has not cost it an event.
func TestQuarantineDoesNotCountOwnTestamentAsMissed(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	n := c.Nodes[0]
	n.Reload(realmWith(allowing("hr.")))
	owner := c.Connect("owner", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(owner, revocable, `[32,1,{},"hr.left"]`)
	joined(c, revocable, `[32,1,{},"hr.left"]`)

	f := wire.Frame{
		Kind: wire.PublishTestament, Flags: wire.FlagOrphaned, Realm: []byte("r"), URI: []byte("hr.left"), ID: 7,
		Serializer: wamp.JSON,
	}
	if _, err := fmt.Sscanf(owner.Received[0], "[2,%d", &f.From.Session); err != nil {
		t.Fatal(err)
	}

	beginQuarantine(n)
	n.Feed(0, worker.Input{Kind: worker.InFrame, Node: routertest.SlotOf(0, 1), Bytes: wire.AppendFrame(nil, &f)})

	if got := n.Workers[0].Stats().EventsQuarantined; got != 1 {
		t.Errorf("%d events are counted as withheld, want only that of the other subscriber", got)
	}
}

func TestQuarantineEndsOnlyCallsOfRestrictedSessions(t *testing.T) {
	for _, isRestricted := range []bool{false, true} {
		for index := range 2 { // the node of the caller, and that of the callee
			c := routertest.New(t, 2, 1, 0, session.Limits{})
			n := c.Nodes[index]
			if isRestricted {
				n.Reload(realmWith(allowing("hr.")))
			}
			callee := c.Connect("b", 1, 0, wamp.JSON, 0)
			c.SendAndSettle(callee, revocable, `[64,1,{},"hr.pay"]`)
			caller := joined(c, revocable, `[48,1,{},"hr.pay"]`)
			n.Feed(0, worker.Input{
				Kind: worker.InQuarantine,
				ID:   n.Realms.BeginQuarantine(),
				Node: routertest.SlotOf(index, 1-index),
			})
			c.SendAndSettle(callee, `[70,1,{},["paid"]]`)
			if isRestricted {
				wantOnly(t, caller, "[8,48,1", wamp.ErrCanceled)
			} else {
				wantOnly(t, caller, "[50,1", "paid")
			}
		}
	}
}

func TestOutdatedDecisionEndsNoQuarantine(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	n, role := c.Nodes[0], allowing("auth.")
	role.Authorizer = &route.Authorizer{Procedure: "auth.may"}
	n.Reload(realmWith(role))
	authorizer := joined(c, revocable, `[64,1,{},"auth.may"]`)
	a := joined(c, revocable, `[32,1,{},"hr.pay"]`)
	c.SendAndSettle(authorizer, `[70,1,{},[true]]`)
	n.Feed(0, worker.Input{Kind: worker.InRevocationSweep, Sweep: worker.NewRecheckSweep("r", "", 1)})
	sweepQuarantine(n, beginQuarantine(n), 0)
	c.SendAndSettle(authorizer, `[70,2,{},[true]]`)
	if getsRemoteEvent(c, a) {
		t.Error("a decision from before the quarantine has ended it")
	}
	c.SendAndSettle(authorizer, `[70,3,{},[true]]`)
	if !getsRemoteEvent(c, a) {
		t.Error("a current decision has not ended the quarantine")
	}
}

func TestRetainedEventsWaitForAnAnnouncedQuarantine(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	n := c.Nodes[0]
	n.Reload(realmWith(allowing("hr.")))
	joined(c, revocable, `[16,1,{"retain":true},"hr.pay",["secret"]]`)
	a := joined(c, revocable)
	n.Realms.BeginQuarantine()
	c.SendAndSettle(a, `[32,1,{"get_retained":true},"hr.pay"]`)
	wantOnly(t, a, `[33,`, "")
	a.Received = nil
	sweepQuarantine(n, beginQuarantine(n), 0)
	c.Now += int64(time.Second)
	n.Feed(0, worker.Input{Kind: worker.InTick})
	wantOnly(t, a, `[36,`, "secret")
}

func TestSessionThatMayHaveOutlivedItsRevocationEnds(t *testing.T) {
	for _, x := range []struct {
		sessionAge, forgottenFor time.Duration
		ends                     bool
	}{{time.Hour, time.Minute, false}, {time.Minute, time.Hour, false}, {time.Hour, time.Hour, true}} {
		c := routertest.New(t, 1, 1, 0, session.Limits{})
		authenticator := joined(c, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`, `[64,1,{},"com.auth.who"]`)
		a := joined(c, `[1,"dyn",{"roles":{"caller":{}},"authid":"anna","authmethods":["ticket"]}]`, `[5,"t0k",{}]`)
		c.SendAndSettle(authenticator, `[70,1,{},[{"role":"guest"}]]`)
		c.Now += int64(x.sessionAge)
		sweepQuarantine(c.Nodes[0], beginQuarantine(c.Nodes[0]), x.forgottenFor)
		if got := strings.Join(a.Received, ""); strings.Contains(got, "log in again") != x.ends {
			t.Errorf("%+v: got %s", x, got)
		}
	}
}
