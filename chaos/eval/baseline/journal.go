package baseline

import (
	"context"
	"log/slog"
	"net"
)

// journal is the replicated log. Its methods are called on the cluster loop and
// do not block.
//
// A node may have several entries in flight, numbered by seq. The journal may
// lose, duplicate or reorder them, and the table ignores duplicates and entries
// after a gap. The journal does not retransmit. When entries may have been
// lost, because the leader changed or a connection broke, it calls hooks.retry,
// and the replicator proposes all uncommitted entries again in order. The
// journal may drop proposals while there is no leader.
//
// Committed entries are passed to hooks.onCommit in log order, and as early as
// possible because clients wait for them. Entries that commit together share
// one call of hooks.onLoop.
type journal interface {
	propose(e *entry)
	bootstrap() // creates a cluster that consists of this node
	meet(name string, p place, alive bool)
	leads() bool
	led() bool // whether any node is known to be leader
	servers() []server
	do(job job, done func(ok bool)) // proposes a configuration change or a purge
	keep(f func(context.Context))   // runs f on a new goroutine; its context ends when the log closes
	close()
}

// library is a journal with the methods needed for startup and status reports.
type library interface {
	journal
	attach(hooks)
	start() error // must be called after attach
	where() place
	leader() string // the leader's name, or "" if it is unknown
	sent() uint64   // bytes that this node has written to Raft connections
}

// hooks are the callbacks from a log to its node. All except onLoop and asked
// must be called on the cluster loop.
type hooks struct {
	onLoop   func(f func()) // runs f on the cluster loop, in order
	onCommit func(*entry)   // applies the next committed entry
	reset    func(*table)   // replaces the table with one from a snapshot
	retry    func()         // local entries may have been lost
	table    func() *table  // returns the table, for a snapshot
	// asked serves a query connection (see query.go) until it ends or the log is
	// closed.
	asked func(ctx context.Context, c net.Conn)
}

func (h *hooks) attach(all hooks) { *h = all }

// openLibrary opens the Raft implementation that st selects. See listen for at
// and advertised.
func openLibrary(
	at, advertised, name string, epoch uint64, bootstraps bool, st style, out *slog.Logger,
) (library, error) {
	if st.etcd > 0 {
		return openEtcd(at, advertised, name, epoch, bootstraps, st.etcd, out)
	}
	return openLog(at, advertised, name, epoch, bootstraps, st, out)
}
