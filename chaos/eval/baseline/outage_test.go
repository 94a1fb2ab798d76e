package baseline

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"kleeblatt/internal/client"
	"kleeblatt/internal/node"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/wamp"
)

// shortBound is a short proposal timeout for tests that wait for a rejection.
const shortBound = 2 * time.Second

// When the leader fails, the other two nodes continue and free its procedure.
func TestLeaderLost(t *testing.T) { overBoth(t, leaderLost) }

func leaderLost(t *testing.T, tables string) {
	l := newLab(t, Config{Tables: tables, Voters: 3}, 3)
	l.voters(0, 3)
	if _, err := l.client(0).Register(ctx(t), "was.at.leader", nil, nothing); err != nil {
		t.Fatal(err)
	}
	l.calls(1, "was.at.leader")
	l.nodes[0].Close()
	l.expectEvent(1, 2, "after.leader")
	c := l.client(2)
	l.eventually("a free procedure", func() bool {
		_, err := c.Register(ctx(t), "was.at.leader", nil, nothing)
		if err != nil && uriOf(err) != wamp.ErrProcedureAlreadyExists && uriOf(err) != wamp.ErrUnavailable {
			t.Fatal(err)
		}
		return err == nil
	})
	l.calls(1, "was.at.leader")
}

// A voter without a quorum rejects new subscriptions and registrations after
// the timeout, and keeps serving the existing ones.
func TestMinority(t *testing.T) { overBoth(t, minority) }

func minority(t *testing.T, tables string) {
	l := newLab(t, Config{Tables: tables, Voters: 3, Bound: shortBound}, 3)
	l.voters(0, 3)
	got := make(chan struct{}, 1)
	_, err := l.client(2).Subscribe(ctx(t), "had.before", wamp.Exact, func(client.Event) {
		select {
		case got <- struct{}{}:
		default:
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	l.nodes[0].Close()
	l.nodes[1].Close()
	c := l.client(2)
	if _, err := c.Subscribe(ctx(t), "new.topic", wamp.Exact, func(client.Event) {}); uriOf(err) !=
		wamp.ErrUnavailable {
		t.Errorf("SUBSCRIBE in a minority: %v", err)
	}
	if _, err := c.Register(ctx(t), "new.procedure", nil, nothing); uriOf(err) != wamp.ErrUnavailable {
		t.Errorf("REGISTER in a minority: %v", err)
	}
	l.publishUntil(2, "had.before", got)
}

// Nodes beyond the voter limit are non-voters. One of them replaces a dead
// voter.
func TestPromotion(t *testing.T) { overBoth(t, promotion) }

func promotion(t *testing.T, tables string) {
	l := newLab(t, Config{Tables: tables, Voters: 3}, 4)
	l.voters(0, 3)
	dead := ""
	for _, s := range l.servers(0) {
		if s.voter && s.name != "n0" {
			dead = s.name
		}
	}
	for i, n := range l.nodes {
		if dead == l.name(i) {
			n.Close()
		}
	}
	l.eventually("a new voter", func() bool {
		voters := 0
		for _, s := range l.servers(0) {
			if s.name == dead {
				return false
			}
			if s.voter {
				voters++
			}
		}
		return voters == 3
	})
}

// A restarted node 0 has lost its log. It rejoins the existing cluster instead
// of bootstrapping a second one.
func TestBootstrapNodeRejoins(t *testing.T) { overBoth(t, bootstrapNodeRejoins) }

func bootstrapNodeRejoins(t *testing.T, tables string) {
	l := newLab(t, Config{Tables: tables, Voters: 3}, 3)
	l.voters(0, 3)
	l.restart(0)
	if err := l.nodes[0].WaitReady(testTimeout); err != nil {
		t.Fatal(err)
	}
	l.expectEvent(0, 1, "back.again")
	l.expectEvent(2, 0, "and.there")
	if n := len(l.servers(1)); n != 3 {
		t.Errorf("%d servers", n)
	}
}

// If node 0 starts last, it bootstraps as soon as its peers have replied that
// they belong to no cluster.
func TestColdStart(t *testing.T) {
	t.Parallel()
	l := newLab(t, Config{Tables: "raft-lan", Voters: 3}, 0)
	l.nodes, l.ends = make([]*node.Node, 3), make([]*replicator, 3)
	founder := ports.Address(t)
	l.start(1, ports.Address(t), founder)
	l.start(2, ports.Address(t), founder)
	l.show = func(r *replicator) { r.started = time.Now().Add(time.Hour) } // disables bootstrapTimeout
	l.start(0, founder)
	l.voters(0, 3)
}

// With hashicorp/raft, a node that joins after log compaction receives the
// tables in a snapshot.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	l := newLab(t, Config{Tables: "raft-lan", Voters: 3}, 0)
	l.tune = func(c *raft.Config) {
		c.SnapshotInterval = 20 * time.Millisecond
		c.SnapshotThreshold = 4
		c.TrailingLogs = 1
	}
	l.add()
	if err := l.nodes[0].WaitReady(testTimeout); err != nil {
		t.Fatal(err)
	}
	got := make(chan struct{}, 1)
	c := l.client(0)
	for i := range 30 {
		_, err := c.Subscribe(ctx(t), fmt.Sprintf("topic.%d", i), wamp.Exact, func(client.Event) {
			select {
			case got <- struct{}{}:
			default:
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	log := l.ends[0].journal.(*raftLog).raft
	l.eventually("a snapshot of most entries", func() bool {
		last, err := strconv.Atoi(log.Stats()["last_snapshot_index"])
		return err == nil && last >= 20
	})
	l.add()
	if err := l.nodes[1].WaitReady(testTimeout); err != nil {
		t.Fatal(err)
	}
	l.publishUntil(1, "topic.0", got)
}

func nothing(context.Context, *client.Invocation) (client.Payload, error) {
	return client.Payload{}, nil
}

func uriOf(err error) string {
	var e *client.Error
	if errors.As(err, &e) {
		return e.URI
	}
	return ""
}
