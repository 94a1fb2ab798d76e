package baseline

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kleeblatt/internal/testing/task"
)

// With hashicorp/raft, a follower forwards its queued entries to the leader in
// one write over a persistent connection. There is no reply: the follower
// learns the outcome from the log. The receiver closes the connection if it
// cannot append an entry or loses leadership.

const (
	// retryAfter is the delay before a proposal is retried with the same leader.
	// It is short compared with an election.
	retryAfter = 10 * time.Millisecond
	// sendTimeout bounds the time spent on an unreachable leader. It exceeds two
	// round trips of 160 ms.
	sendTimeout = 400 * time.Millisecond
	// maxObservations bounds the queue of leadership changes from the library.
	maxObservations = 256
)

var errNoLeader = errors.New("no known leader")

// outbox queues encoded entries for the leader.
type outbox struct {
	mu      sync.Mutex
	entries [][]byte
	wake    chan struct{}
}

func newOutbox() *outbox { return &outbox{wake: make(chan struct{}, 1)} }

func (o *outbox) put(b []byte) {
	o.mu.Lock()
	o.entries = append(o.entries, b)
	o.mu.Unlock()
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

func (o *outbox) all() [][]byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := o.entries
	o.entries = nil
	return out
}

// propose implements journal.
func (l *raftLog) propose(e *entry) { l.out.put(e.append(nil)) }

// sendAll forwards queued proposals until the log is closed.
func (l *raftLog) sendAll() {
	s := sender{l: l}
	defer s.disconnect()
	for {
		select {
		case <-l.out.wake:
		case <-l.ctx.Done():
			return
		}
		if all := l.out.all(); len(all) > 0 && s.send(all) != nil && task.Pause(l.ctx, retryAfter) == nil {
			l.lost()
		}
	}
}

// lost notifies the cluster loop that local entries may have been lost. In
// gateway mode it also closes the proposal connections, so that the nodes which
// forward through this one retry too.
func (l *raftLog) lost() {
	if l.style.gateway {
		l.stream.disconnect()
	}
	if l.losing.CompareAndSwap(false, true) {
		l.onLoop(func() {
			l.losing.Store(false)
			l.retry()
		})
	}
}

// sender holds the connection to the current proposal target.
type sender struct {
	l    *raftLog
	addr string
	conn net.Conn
	b    []byte
}

// send passes entries to the leader or the gateway. It drops them while there
// is none, because they are proposed again after the next election.
func (s *sender) send(all [][]byte) error {
	addr := s.l.proposalTarget()
	switch addr {
	case "":
		return nil
	case s.l.self.addr:
		for _, b := range all {
			if err := s.l.append(b); err != nil {
				return err
			}
		}
		return nil
	}
	if err := s.reach(addr); err != nil {
		return err
	}
	s.b = s.b[:0]
	for _, b := range all {
		s.b = appendFrame(s.b, b)
	}
	s.conn.SetWriteDeadline(time.Now().Add(sendTimeout))
	if _, err := s.conn.Write(s.b); err != nil {
		s.disconnect()
		return err
	}
	return nil
}

func (s *sender) reach(addr string) error {
	if s.addr == addr && s.conn != nil {
		return nil
	}
	s.disconnect()
	c, err := s.l.stream.dial(addr, sendTimeout, forProposals)
	if err != nil {
		return err
	}
	if !s.l.stream.keep(c) {
		return errClosed
	}
	s.addr = addr
	s.conn = c
	s.l.group.Go(func() { s.l.watch(c) })
	return nil
}

// watch waits for a proposal connection to close, which means that the leader
// has died or stepped down, and then triggers a retry.
func (l *raftLog) watch(c net.Conn) {
	io.Copy(io.Discard, c)
	l.stream.forget(c)
	c.Close()
	if task.Pause(l.ctx, retryAfter) == nil {
		l.lost()
	}
}

// disconnect closes the connection. Its watch goroutine cleans up.
func (s *sender) disconnect() {
	if s.conn != nil {
		s.conn.Close()
		s.conn = nil
	}
}

// proposalTarget returns the address that proposals are sent to, or "" if there
// is none at present.
func (l *raftLog) proposalTarget() string {
	if l.style.gateway && !l.self.bootstraps {
		if addr := l.gateway.Load(); addr != nil {
			return *addr
		}
		return ""
	}
	addr, _ := l.raft.LeaderWithID()
	return string(addr)
}

// proposed handles an entry from another node. A gateway that is not the leader
// forwards it.
func (l *raftLog) proposed(b []byte) error {
	if l.style.gateway && l.self.bootstraps && !l.leads() {
		l.out.put(b)
		return nil
	}
	return l.append(b)
}

// append submits an entry without waiting for the library's future. The
// proposer learns the outcome from the log, or retries when this node loses
// leadership.
func (l *raftLog) append(b []byte) error {
	if !l.leads() {
		return errNoLeader
	}
	l.raft.Apply(b, 0)
	return nil
}

// observe handles leadership changes until the log is closed.
func (l *raftLog) observe() {
	seen := make(chan raft.Observation, maxObservations)
	o := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			return true
		}
		return false
	})
	l.raft.RegisterObserver(o)
	defer l.raft.DeregisterObserver(o)
	for {
		select {
		case o := <-seen:
			switch x := o.Data.(type) {
			case raft.RaftState:
				if x != raft.Leader {
					l.stream.disconnect()
				}
			case raft.LeaderObservation:
				if x.LeaderAddr != "" {
					l.lost()
				}
			}
		case <-l.ctx.Done():
			return
		}
	}
}
