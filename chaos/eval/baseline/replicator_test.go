package baseline

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// harness runs a replicator against a fake host and journal. It records their
// calls, and queues cluster loop tasks until runTasks.
type harness struct {
	*replicator
	tasks         []func()
	bootstrapped  bool
	notifications []string
	sent          []*entry
}

func newHarness(st style) *harness {
	s := &harness{}
	s.replicator = &replicator{
		name: "me", epoch: 7, window: 2, batch: maxBatch, host: s, log: slog.New(slog.DiscardHandler),
		bound: time.Minute, style: st, voters: 3, journal: s,
		table: newTable(), members: map[string]member{}, shown: map[string]bool{}, flood: map[string]int{},
		want:      map[string]struct{}{},
		witnesses: map[string]*witness{}, queries: map[string]query{}, started: time.Now(),
	}
	return s
}

func (h *harness) runTasks() {
	for len(h.tasks) > 0 {
		f := h.tasks[0]
		h.tasks = h.tasks[1:]
		f()
	}
}

// commit applies e as the next committed entry. If e is nil, it applies the
// last proposal.
func (h *harness) commit(e *entry) {
	if e == nil {
		e = h.sent[len(h.sent)-1]
	}
	h.committed(e)
	h.runTasks()
}

func (h *harness) expect(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(h.notifications, want) {
		t.Errorf("got %q\nwant %q", h.notifications, want)
	}
	h.notifications = nil
}

func (h *harness) notify(format string, a ...any) {
	h.notifications = append(h.notifications, fmt.Sprintf(format, a...))
}

// The following methods implement cluster.ReplicatorHost.
func (h *harness) Do(f func())                      { h.tasks = append(h.tasks, f) }
func (h *harness) Applied(token uint64)             { h.notify("applied %d", token) }
func (h *harness) Refused(token uint64, uri string) { h.notify("refused %d %s", token, uri) }
func (h *harness) Revoke(element, uri string)       { h.notify("revoke %s", uri) }
func (h *harness) Add(node, element string)         { h.notify("add %s", node) }
func (h *harness) Remove(node, element string)      { h.notify("remove %s", node) }
func (h *harness) Reached(token uint64, acked, of int) {
	h.notify("reached %d by %d of %d", token, acked, of)
}
func (h *harness) ContinueBarrier(token uint64, _ time.Duration) {
	h.notify("gossip barrier %d", token)
}
func (h *harness) Changed() { h.notify("ready") }

// The following methods implement journal.
func (h *harness) propose(e *entry)           { h.sent = append(h.sent, e) }
func (h *harness) bootstrap()                 { h.bootstrapped = true }
func (h *harness) meet(string, place, bool)   {}
func (h *harness) leads() bool                { return false }
func (h *harness) led() bool                  { return false }
func (h *harness) servers() []server          { return nil }
func (h *harness) do(job, func(bool))         {}
func (h *harness) keep(func(context.Context)) {}
func (h *harness) close()                     {}

// A node that was wrongly declared dead restores its rows. It revokes a
// registration that another node has acquired in the meantime.
func TestPurgedButAlive(t *testing.T) {
	s := newHarness(style{})
	s.Propose(true, registered("p", 1, wamp.Single), 1)
	s.Propose(true, interest("t"), 2)
	s.runTasks()
	s.commit(nil)
	s.expect(t, "applied 1", "applied 2", "ready")
	s.commit(&entry{kind: purge, node: "me", epoch: 7})
	s.commit(&entry{kind: change, node: "other", epoch: 1, seq: 1, ops: []op{{true, registered("p", 9, wamp.Single)}}})
	s.tick(time.Now())
	s.commit(nil)
	s.expect(t, "revoke "+wamp.ErrProcedureAlreadyExists)
	if _, has := s.table.nodes["me"].elements[interest("t")]; !has {
		t.Error("the subscription was not restored")
	}
}

// A change that commits after it was rejected with a timeout is reverted.
func TestLateCommitIsReverted(t *testing.T) {
	s := newHarness(style{})
	s.Propose(true, interest("t"), 1)
	s.runTasks()
	late := s.sent[0]
	s.tick(time.Now().Add(2 * time.Minute))
	s.expect(t, "refused 1 "+wamp.ErrUnavailable)
	s.commit(late)
	s.tick(time.Now().Add(4 * time.Minute)) // expires the entry that announced the node
	s.commit(nil)
	s.tick(time.Now())
	s.commit(nil)
	if n := len(s.table.nodes["me"].elements); n != 0 {
		t.Errorf("%d elements remain that were never confirmed to a client", n)
	}
}

// Entries are pipelined, queued changes share an entry, and a retried entry
// takes effect once.
func TestPipeline(t *testing.T) {
	s := newHarness(style{})
	s.Propose(true, interest("a"), 1)
	s.runTasks()
	s.lastProposal = time.Now().Add(time.Hour) // keeps the batching period from ending
	s.Propose(true, interest("b"), 2)
	s.runTasks()
	s.Propose(true, interest("c"), 3)
	s.runTasks()
	if len(s.sent) != 1 {
		t.Fatalf("%d entries proposed, want 1: changes that closely follow an entry must be batched", len(s.sent))
	}
	s.lastProposal = time.Now().Add(-time.Second)
	s.flush()
	s.retry()
	if len(s.sent) != 4 || len(s.sent[1].ops) != 2 || s.sent[2] != s.sent[0] || s.sent[3] != s.sent[1] {
		t.Fatalf("sent %+v", s.sent)
	}
	s.commit(s.sent[1]) // overtakes the first entry, and is ignored
	for _, e := range s.sent {
		s.commit(e)
	}
	s.expect(t, "applied 1", "ready", "applied 2", "applied 3")
}

// A barrier completes when all routable peers have confirmed it, or at its
// deadline.
func TestBarrier(t *testing.T) {
	s := newHarness(style{})
	s.Barrier(1, time.Minute)
	s.expect(t, "reached 1 by 0 of 0")
	for _, name := range []string{"a", "b"} {
		s.Member(name, place{addr: "127.0.0.1:1", epoch: 1}.tag(), true)
		s.Shown(name)
	}
	s.Propose(true, interest("x"), 2)
	s.runTasks()
	s.commit(nil)
	s.notifications = nil
	s.Barrier(3, time.Minute)
	s.Barrier(4, 2*time.Minute)
	s.witnesses["a"].has = 1
	s.reached()
	s.expect(t)
	s.expireBarriers(time.Now().Add(time.Minute))
	s.expect(t, "reached 3 by 1 of 2")
	s.Hidden("b")
	s.expect(t, "reached 4 by 1 of 1")
}

// The hybrid's barrier does not wait for the peers to confirm a renewal of the lease.
func TestHybridPassesBarrierToGossip(t *testing.T) {
	s := newHarness(style{isHybrid: true})
	s.Member("a", place{addr: "127.0.0.1:1", epoch: 1}.tag(), true)
	s.Shown("a")
	s.flush()
	s.commit(nil)
	s.notifications = nil

	s.Barrier(1, time.Minute)

	s.expect(t, "gossip barrier 1")
}

// A node's rows reach the routing tables in log order, and only while the node
// is shown.
func TestShown(t *testing.T) {
	s := newHarness(style{})
	rows := func(seq uint64, ops ...op) { s.commit(&entry{kind: change, node: "a", epoch: 1, seq: seq, ops: ops}) }
	rows(1, op{true, interest("x")})
	s.expect(t)
	s.Shown("a")
	rows(2, op{true, interest("y")}, op{false, interest("x")})
	s.expect(t, "add a", "add a", "remove a")
	s.Hidden("a")
	rows(3, op{false, interest("y")})
	s.expect(t, "remove a")
}

// With raft-paper, messages are routed to all nodes while any node has a
// matching interest.
func TestFlood(t *testing.T) {
	s := newHarness(style{flood: true})
	s.Shown("a")
	s.Shown("b")
	for i, node := range []string{"a", "c"} {
		s.commit(&entry{kind: change, node: node, epoch: 1, seq: 1, ops: []op{{true, interest("x")}}})
		if want := []string{"add a", "add b"}; i == 0 && !slices.Equal(s.notifications, want) {
			t.Errorf("got %q, want %q", s.notifications, want)
		}
	}
	s.commit(&entry{kind: purge, node: "a", epoch: 1})
	if strings.Contains(strings.Join(s.notifications, " "), "remove") {
		t.Error("the interest was removed while node c still has it")
	}
	s.notifications = nil
	s.commit(&entry{kind: purge, node: "c", epoch: 1})
	s.expect(t, "remove a", "remove b")
}

// Clients get their replies when their entry arrives inside a snapshot and is
// never applied individually.
func TestSnapshotResolvesInFlightEntries(t *testing.T) {
	s := newHarness(style{})
	s.Propose(true, registered("free", 1, wamp.Single), 1)
	s.Propose(true, registered("taken", 1, wamp.Single), 2)
	s.runTasks()
	other := newTable()
	other.apply(&entry{
		kind:  change,
		node:  "a",
		epoch: 1,
		seq:   1,
		ops:   []op{{true, registered("taken", 9, wamp.Single)}},
	})
	other.apply(s.sent[0])
	s.reset(other)
	s.expect(t, "applied 1", "refused 2 "+wamp.ErrProcedureAlreadyExists, "ready")
}
