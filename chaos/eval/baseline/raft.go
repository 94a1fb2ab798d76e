package baseline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// applyTimeout bounds one attempt at a configuration change or purge, and the
	// library's wait for an RPC response.
	applyTimeout = 2 * time.Second
	// connectionsKept is the size of the library's connection pool for each peer.
	connectionsKept = 3
)

// raftLog implements library with hashicorp/raft and in-memory storage.
type raftLog struct {
	hooks
	name    string
	self    place
	style   style
	raft    *raft.Raft
	stream  *stream
	wire    *raft.NetworkTransport
	lines   hclog.Logger           // forwards the library's messages to the node's log
	gateway atomic.Pointer[string] // the address of node 0, for raft-paper

	ctx     context.Context
	cancel  context.CancelFunc
	group   sync.WaitGroup
	out     *outbox
	losing  atomic.Bool // a call of hooks.retry is already scheduled
	notices notices
}

var errClosed = errors.New("the log is closed")

// openLog opens a hashicorp/raft endpoint without starting it. See listen for
// at and advertised.
func openLog(
	at, advertised, name string,
	epoch uint64,
	bootstraps bool,
	st style,
	out *slog.Logger,
) (l *raftLog, err error) {
	l = &raftLog{name: name, style: st, out: newOutbox(), notices: notices{busy: map[raft.ServerID]bool{}}}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.stream, err = listen(at, advertised, l.proposed, func(c net.Conn) { l.asked(l.ctx, c) })
	if err != nil {
		return nil, err
	}
	l.self = place{addr: l.stream.Addr().String(), epoch: epoch, bootstraps: bootstraps}
	l.lines = hclog.New(&hclog.LoggerOptions{
		Output:      slogWriter{out},
		Level:       hclog.Warn,
		DisableTime: true,
		Exclude:     early,
	})
	l.wire = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: l.stream, MaxPool: connectionsKept, Timeout: applyTimeout, Logger: l.lines,
	})
	return l, nil
}

// start implements library.
func (l *raftLog) start() (err error) {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(serverID(l.name, l.self.epoch))
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false
	c.Logger = l.lines
	l.style.tune(c)
	store := raft.NewInmemStore()
	l.raft, err = raft.NewRaft(c, (*machine)(l), store, store, raft.NewInmemSnapshotStore(), l.wire)
	if err != nil {
		l.close()
		return fmt.Errorf("log: %w", err)
	}
	l.stream.serve()
	l.group.Go(l.sendAll)
	l.group.Go(l.observe)
	return nil
}

func serverID(name string, epoch uint64) string { return name + "/" + strconv.FormatUint(epoch, 36) }

// bootstrap implements journal.
func (l *raftLog) bootstrap() {
	l.group.Go(func() {
		self := raft.Server{ID: raft.ServerID(serverID(l.name, l.self.epoch)), Address: raft.ServerAddress(l.self.addr)}
		// fails if this node is already in a cluster
		l.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{self}})
	})
}

// meet implements journal.
func (l *raftLog) meet(_ string, p place, alive bool) {
	if p.bootstraps && alive {
		l.gateway.Store(&p.addr)
	}
}

// leads implements journal.
func (l *raftLog) leads() bool { return l.raft.State() == raft.Leader }

// led implements journal.
func (l *raftLog) led() bool {
	addr, _ := l.raft.LeaderWithID()
	return addr != ""
}

// leader implements library.
func (l *raftLog) leader() string {
	addr, _ := l.raft.LeaderWithID()
	for _, s := range l.servers() {
		if s.addr == string(addr) {
			return s.name
		}
	}
	return ""
}

// where implements library.
func (l *raftLog) where() place { return l.self }

// sent implements library.
func (l *raftLog) sent() uint64 { return l.stream.sent.Load() }

// servers implements journal.
func (l *raftLog) servers() (out []server) {
	f := l.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	for _, s := range f.Configuration().Servers {
		name, epoch, _ := strings.Cut(string(s.ID), "/")
		n, err := strconv.ParseUint(epoch, 36, 64)
		if err != nil {
			continue // not created by serverID
		}
		out = append(out, server{
			place: place{addr: string(s.Address), epoch: n}, name: name, voter: s.Suffrage == raft.Voter,
			leader: name == l.name && n == l.self.epoch,
		})
	}
	return out
}

// do implements journal.
func (l *raftLog) do(j job, done func(ok bool)) {
	l.group.Go(func() {
		id := raft.ServerID(serverID(j.server.name, j.server.epoch))
		addr := raft.ServerAddress(j.server.addr)
		var f raft.Future
		switch j.kind {
		case addServer:
			f = l.raft.AddNonvoter(id, addr, 0, applyTimeout)
		case promote:
			f = l.raft.AddVoter(id, addr, 0, applyTimeout)
		case removeServer:
			f = l.raft.RemoveServer(id, 0, applyTimeout)
		case purgeRows:
			f = l.raft.Apply(j.purge.append(nil), applyTimeout)
		}
		err := f.Error()
		l.onLoop(func() { done(err == nil) })
	})
}

// keep implements journal.
func (l *raftLog) keep(f func(context.Context)) { l.group.Go(func() { f(l.ctx) }) }

// close implements journal. A leader first transfers leadership, which takes at
// most one election timeout. The library is shut down only after all goroutines
// that call it have returned, because futures that are pending at shutdown
// never complete. They do complete before that: with its port closed, a leader
// steps down when its lease expires.
func (l *raftLog) close() {
	if l.raft != nil && l.leads() {
		l.raft.LeadershipTransfer().Error() // fails if there is no other voter
	}
	l.notices.mu.Lock()
	l.notices.over = true
	l.notices.mu.Unlock()
	l.cancel()
	l.wire.Close() // also closes the port
	l.group.Wait()
	l.stream.wait()
	if l.raft != nil {
		l.raft.Shutdown().Error()
	}
}

// machine adapts raftLog to raft.FSM. It passes committed entries to the
// cluster loop in order.
type machine raftLog

// Apply implements raft.FSM.
func (m *machine) Apply(x *raft.Log) any {
	m.ApplyBatch([]*raft.Log{x})
	return nil
}

// ApplyBatch implements raft.BatchingFSM. Entries that commit together update
// the routing tables together.
func (m *machine) ApplyBatch(log []*raft.Log) []any {
	es := make([]entry, 0, len(log))
	for _, x := range log {
		if x.Type != raft.LogCommand {
			continue
		}
		if e, err := parseEntry(x.Data); err == nil {
			es = append(es, e)
		}
	}
	if len(es) > 0 {
		m.onLoop(func() {
			for i := range es {
				m.onCommit(&es[i])
			}
		})
	}
	(*raftLog)(m).notifyCommit(log[len(log)-1])
	return make([]any, len(log))
}

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	got := make(chan []byte, 1)
	m.onLoop(func() { got <- m.table().snapshot() })
	select {
	case b := <-got:
		return snapshot(b), nil
	case <-m.ctx.Done():
		return nil, errClosed
	}
}

// Restore implements raft.FSM.
func (m *machine) Restore(r io.ReadCloser) error {
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	t, err := restore(b)
	if err != nil {
		return err
	}
	m.onLoop(func() { m.reset(t) })
	return nil
}

// snapshot is an encoded table.
type snapshot []byte

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(s); err != nil {
		sink.Cancel()
		return err
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}

// slogWriter forwards a library's log lines to the node's log as warnings.
type slogWriter struct{ to *slog.Logger }

// Write implements io.Writer.
func (w slogWriter) Write(b []byte) (int, error) {
	w.to.Warn("raft: " + strings.TrimSpace(string(b)))
	return len(b), nil
}
