package baseline

import (
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"kleeblatt/internal/testing/task"
)

// hashicorp/raft sends a new commit index to followers only with the next
// entries, or after CommitTimeout. To avoid that delay, the leader sends the
// same empty AppendEntries request over the library's transport as soon as an
// entry commits. A follower cannot distinguish this notice from the library's
// own request.

const (
	// noticeTries is how many times a notice is sent to a follower that does not
	// have the entry yet. After that, the follower waits for the library's own
	// update.
	noticeTries = 5
	noticeAgain = 2 * time.Millisecond
)

// notice identifies the last committed entry.
type notice struct{ index, term uint64 }

// notices tracks the followers that are being notified. At most one notice is
// in flight per follower.
type notices struct {
	mu   sync.Mutex
	last notice
	busy map[raft.ServerID]bool
	over bool // the log is closing
}

// notifyCommit notifies the followers that x is committed. It does nothing
// unless this node is the leader of x's term, because only that leader may send
// requests for the term.
func (l *raftLog) notifyCommit(x *raft.Log) {
	if l.style.gateway || !l.leads() || l.raft.CurrentTerm() != x.Term {
		return
	}
	if l.raft.LastIndex() > x.Index {
		return // a later entry will carry the commit index
	}
	f := l.raft.GetConfiguration()
	if f.Error() != nil {
		return
	}
	l.notices.mu.Lock()
	defer l.notices.mu.Unlock()
	l.notices.last = notice{x.Index, x.Term}
	for _, s := range f.Configuration().Servers {
		if string(s.Address) != l.self.addr && !l.notices.busy[s.ID] && !l.notices.over {
			l.notices.busy[s.ID] = true
			l.group.Go(func() { l.notify(s) })
		}
	}
}

// notify sends notices to a follower until it has been sent the latest one.
func (l *raftLog) notify(s raft.Server) {
	var sent notice
	for {
		l.notices.mu.Lock()
		next := l.notices.last
		if next == sent || l.notices.over {
			delete(l.notices.busy, s.ID)
			l.notices.mu.Unlock()
			return
		}
		l.notices.mu.Unlock()
		l.send(s, next)
		sent = next
	}
}

func (l *raftLog) send(s raft.Server, n notice) {
	id := raft.ServerID(serverID(l.name, l.self.epoch))
	us := l.wire.EncodePeer(id, raft.ServerAddress(l.self.addr))
	req := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: us},
		Term:      n.term, PrevLogEntry: n.index, PrevLogTerm: n.term, LeaderCommitIndex: n.index,
	}
	for range noticeTries {
		var resp raft.AppendEntriesResponse
		err := l.wire.AppendEntries(s.ID, s.Address, req, &resp)
		if err != nil || resp.Success || resp.Term > n.term || task.Pause(l.ctx, noticeAgain) != nil {
			return
		}
	}
}

// early matches the warning that the library logs when a notice overtakes its
// entry.
func early(_ hclog.Level, line string, _ ...any) bool { return line == "failed to get previous log" }
