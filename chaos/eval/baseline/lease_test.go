package baseline

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A node that loses the majority revokes its single-owner procedure, but keeps a shared one. It
// then rejects new requests without waiting for the log.
func TestLeaseLapses(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a lease to lapse")
	}
	t.Parallel()
	l := newLab(t, Config{Tables: "raft-lease", Voters: 3, Bound: time.Hour}, 3)
	l.voters(0, 3)
	revoked := make(chan string, 2)
	owner, err := client.Dial(ctx(t),
		client.Config{URLs: []string{l.url(2)}, NoReconnect: true, Notify: func(n client.Notice) {
			if n.Kind == client.Revoked {
				revoked <- n.Name
			}
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer owner.Close()
	for procedure, invoke := range map[string]wamp.Invoke{"exclusive": wamp.Single, "shared": wamp.RoundRobin} {
		l.eventually("a registration", func() bool {
			_, err := owner.Register(ctx(t), procedure, &client.RegisterOptions{Invoke: invoke}, nothing)
			return err == nil
		})
	}
	l.nodes[0].Close()
	l.nodes[1].Close()
	select {
	case name := <-revoked:
		if name != "exclusive" {
			t.Errorf("%s was revoked", name)
		}
	case <-time.After(testTimeout):
		t.Fatal("the owner kept its procedure")
	}
	l.calls(2, "shared")
	c := l.client(2)
	if _, err := c.Call(ctx(t), "exclusive", client.Payload{}, nil); err == nil {
		t.Error("the owner served a call without a lease")
	}
	l.eventually("a rejection", func() bool {
		_, err := c.Subscribe(ctx(t), "new.topic", wamp.Exact, func(client.Event) {})
		return uriOf(err) == wamp.ErrUnavailable
	})
}

// Without a majority, the hybrid refuses only single-owner registrations.
func TestHybridWithoutMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a lease to lapse")
	}
	t.Parallel()
	l := newLab(t, Config{Tables: "hybrid", Voters: 5}, 4)
	l.voters(0, 4)

	l.nodes[1].Close()
	l.nodes[0].Close()
	c := l.client(2)
	attempt := 0
	l.eventually("a rejection", func() bool {
		attempt++
		_, err := c.Register(ctx(t), fmt.Sprint("exclusive.", attempt), nil, nothing)
		return uriOf(err) == wamp.ErrUnavailable
	})

	l.expectEvent(2, 3, "new.topic")
	if _, err := c.Register(ctx(t), "shared", &client.RegisterOptions{Invoke: wamp.RoundRobin}, nothing); err != nil {
		t.Fatalf("register a shared procedure without a majority: %v", err)
	}
	l.calls(3, "shared")
}

// The leader frees a procedure only after its owner's lease has lapsed, even if membership reports
// the node as dead, and not if a renewal reaches the log first.
func TestLeaseExpiry(t *testing.T) {
	element := string(wire.AppendRegistration(nil,
		&wire.Element{Realm: "realm1", URI: "exclusive", Session: 1, Invoke: wamp.Single}))
	for _, alive := range []bool{true, false} {
		r := &replicator{
			table:   newTable(),
			leases:  newLeases(leaseTTL),
			members: map[string]member{"n1": {alive: alive}},
		}
		r.table.apply(&entry{kind: change, node: "n1", epoch: 1, seq: 1, ops: []op{{true, element}}})
		renewed := time.Now()
		r.leases.observe("n1", renewed)
		if e := r.removal("n1", renewed.Add(leaseTTL)); e != nil {
			t.Errorf("alive %v: %+v is due while the lease may be held", alive, e)
		}
		later := renewed.Add(leaseTTL + leaseMargin)
		overtaken := r.removal("n1", later)
		if overtaken == nil {
			t.Fatalf("alive %v: the lease does not expire", alive)
		}
		r.table.apply(&entry{kind: change, node: "n1", epoch: 1, seq: 2})
		r.table.apply(overtaken)
		if len(r.table.owned) != 1 {
			t.Errorf("alive %v: the procedure was freed after a renewal", alive)
		}
		r.table.apply(r.removal("n1", later))
		if len(r.table.owned) != 0 {
			t.Errorf("alive %v: the procedure was not freed", alive)
		}
	}
}

// A dead node loses its procedure at once, but keeps its subscriptions for a while, so that its
// events are still buffered.
func TestRemovalWithoutLeases(t *testing.T) {
	died := time.Now()
	r := &replicator{table: newTable(), members: map[string]member{"n1": {since: died}}}
	r.table.apply(&entry{kind: change, node: "n1", epoch: 1, seq: 1, ops: []op{
		{
			true,
			string(wire.AppendRegistration(nil,
				&wire.Element{Realm: "realm1", URI: "exclusive", Session: 1, Invoke: wamp.Single})),
		},
		{true, string(wire.AppendInterest(nil, "realm1", wamp.Exact, "topic"))},
	}})
	for _, step := range []struct {
		after time.Duration
		rows  int
	}{{0, 1}, {purgeAfter / 2, 1}, {purgeAfter, 0}} {
		if e := r.removal("n1", died.Add(step.after)); e != nil {
			r.table.apply(e)
		}
		if rows := len(r.table.nodes["n1"].elements); rows != step.rows || len(r.table.owned) != 0 {
			t.Errorf("after %v: %d rows and %d procedures", step.after, rows, len(r.table.owned))
		}
	}
}
