package baseline

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// etcdDrive is the state that the Raft goroutine owns.
type etcdDrive struct {
	node      *raft.RawNode
	store     *raft.MemoryStorage
	conf      *pb.ConfState     // the configuration as of the last applied entry
	directory map[uint64]server // the members by Raft ID
	term      uint64            // of the last entry that was applied
	applied   uint64
	saved     uint64 // the applied index when the last snapshot was started
	saving    bool
	stale     bool // the configuration has changed since that snapshot
	ticks     int
	fresh     []*pb.Entry // local and forwarded proposals of this loop iteration
	lost      bool        // local proposals may have been lost; the next tick notifies the cluster loop
	job       *etcdJob
}

// etcdJob is a configuration change or purge that this node has proposed as
// leader.
type etcdJob struct {
	data []byte
	done func(ok bool)
	end  int // the deadline, in ticks
}

// run drives the library until the log is closed. Each iteration drains all
// pending input before it handles Ready, so that many entries share one
// proposal, one write, one response and one task on the cluster loop.
func (l *etcdLog) run() {
	clock := time.NewTicker(l.beat)
	defer clock.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-clock.C:
			l.tick()
		case m := <-l.inbox:
			l.receive(m)
		case <-l.wake:
		}
		for _, f := range l.called() {
			f()
		}
		for range len(l.inbox) {
			l.receive(<-l.inbox)
		}
		l.offer()
		for l.drive.node.HasReady() {
			l.advance()
		}
		l.peers.flush()
	}
}

// tick advances the Raft clock and times out the current job. If proposals may
// have been lost, it requests them again once there is a leader.
func (l *etcdLog) tick() {
	d := &l.drive
	d.ticks++
	d.node.Tick()
	if d.job != nil && d.ticks >= d.job.end {
		l.finish(false)
	}
	if d.lost && l.led() {
		d.lost = false
		l.onLoop(func() { l.retry() })
	}
}

func (l *etcdLog) receive(m *pb.Message) {
	if m.GetType() == pb.MsgProp {
		l.drive.fresh = append(l.drive.fresh, m.GetEntries()...)
		return
	}
	l.drive.node.Step(m) // fails only for an unknown sender
}

// offer submits the proposals of this loop iteration. On a follower, the
// library forwards them to the leader.
func (l *etcdLog) offer() {
	d := &l.drive
	if len(d.fresh) > 0 {
		d.lost = l.submit(d.fresh) != nil || d.lost
		d.fresh = nil
	}
}

func (l *etcdLog) submit(es []*pb.Entry) error {
	return l.drive.node.Step(&pb.Message{Type: pb.MsgProp.Enum(), From: new(l.id), Entries: es})
}

// advance handles one Ready: it stores entries, sends messages and applies
// committed entries. Storage is in memory, so no step blocks.
func (l *etcdLog) advance() {
	d := &l.drive
	rd := d.node.Ready()
	if !raft.IsEmptySnap(rd.Snapshot) {
		l.restore(rd.Snapshot)
	}
	d.store.Append(rd.Entries)
	if !raft.IsEmptyHardState(rd.HardState) {
		d.store.SetHardState(rd.HardState)
	}
	for _, m := range rd.Messages {
		l.peers.send(m)
	}
	l.apply(rd.CommittedEntries)
	d.node.Advance(rd)
	if s := rd.SoftState; s != nil {
		l.follow(s)
	}
	s := d.node.BasicStatus()
	l.leading.Store(s.RaftState == raft.StateLeader && d.term == s.GetTerm())
}

// follow records a leader change and requests a retry of the entries in flight,
// which the new leader may not have.
func (l *etcdLog) follow(s *raft.SoftState) {
	if s.RaftState != raft.StateLeader {
		l.finish(false)
	}
	if l.lead.Swap(s.Lead) != s.Lead && s.Lead != 0 {
		l.drive.lost = false
		l.onLoop(func() { l.retry() })
	}
}

// apply passes committed entries to the cluster loop.
func (l *etcdLog) apply(log []*pb.Entry) {
	if len(log) == 0 {
		return
	}
	d := &l.drive
	es := make([]entry, 0, len(log))
	for _, x := range log {
		if x.GetType() == pb.EntryConfChange {
			l.reconfigure(x.GetData())
		} else if e, err := parseEntry(x.GetData()); err == nil {
			es = append(es, e)
		}
		if d.job != nil && bytes.Equal(d.job.data, x.GetData()) {
			l.finish(true)
		}
		d.term, d.applied = x.GetTerm(), x.GetIndex()
	}
	if len(es) > 0 {
		l.onLoop(func() {
			for i := range es {
				l.onCommit(&es[i])
			}
		})
	}
	l.maybeSave()
}

// begin proposes a configuration change or a purge. It fails unless this node
// is leader.
func (l *etcdLog) begin(j job, done func(ok bool)) {
	d := &l.drive
	e := &pb.Entry{Type: pb.EntryConfChange.Enum()}
	s := &j.server
	c := &pb.ConfChange{NodeId: new(etcdID(s.name, s.epoch)), Context: identity(s.name, s.place)}
	switch j.kind {
	case addServer:
		c.Type = pb.ConfChangeAddLearnerNode.Enum()
	case promote:
		c.Type = pb.ConfChangeAddNode.Enum()
	case removeServer:
		c.Type = pb.ConfChangeRemoveNode.Enum()
	case purgeRows:
		e.Type, e.Data = pb.EntryNormal.Enum(), j.purge.append(nil)
	}
	if e.GetType() == pb.EntryConfChange {
		e.Data, _ = proto.Marshal(c)
	}
	if !l.leads() || l.submit([]*pb.Entry{e}) != nil {
		l.onLoop(func() { done(false) })
		return
	}
	d.job = &etcdJob{data: e.Data, done: done, end: d.ticks + int(applyTimeout/l.beat)}
}

// finish reports the result of the current job, if there is one.
func (l *etcdLog) finish(ok bool) {
	if j := l.drive.job; j != nil {
		l.drive.job = nil
		l.onLoop(func() { j.done(ok) })
	}
}

// bootstrapNow creates a single-node cluster, unless this node has already been
// added to a cluster.
func (l *etcdLog) bootstrapNow() {
	d := &l.drive
	if d.node.Bootstrap([]raft.Peer{{ID: l.id, Context: identity(l.name, l.self)}}) != nil {
		return
	}
	for d.node.HasReady() {
		l.advance() // the initial configuration must be applied before an election
	}
	d.node.Campaign()
}

// reconfigure applies a configuration change.
func (l *etcdLog) reconfigure(data []byte) {
	d := &l.drive
	c := &pb.ConfChange{}
	if err := proto.Unmarshal(data, c); err != nil {
		return
	}
	d.conf = d.node.ApplyConfChange(c)
	d.stale = true
	if c.GetType() == pb.ConfChangeRemoveNode {
		delete(d.directory, c.GetNodeId())
		l.peers.remove(c.GetNodeId())
	} else if s, ok := parseIdentity(string(c.GetContext())); ok {
		d.directory[c.GetNodeId()] = s
	}
	l.publish()
}

// identity encodes a node's name and its membership tag.
func identity(name string, p place) []byte { return []byte(name + " " + p.tag()) }

func parseIdentity(text string) (server, bool) {
	name, tag, _ := strings.Cut(text, " ")
	p, err := parsePlace(tag)
	return server{place: p, name: name}, err == nil
}

// publish makes the current configuration visible to other goroutines, and adds
// its members as peers.
func (l *etcdLog) publish() {
	d := &l.drive
	var all []server
	for id, s := range d.directory {
		s.voter = slices.Contains(d.conf.GetVoters(), id)
		s.leader = id == l.id
		all = append(all, s)
		if id != l.id {
			l.peers.greet(id, s.addr)
		}
	}
	slices.SortFunc(all, func(a, b server) int { return strings.Compare(a.name, b.name) })
	l.known.Store(&all)
}

// startTransfer starts a leadership transfer to the active voter with the
// longest log. It returns that voter's ID, or 0 if there is none.
func (l *etcdLog) startTransfer() (transferee uint64) {
	most := uint64(0)
	l.drive.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		if id != l.id && kind == raft.ProgressTypePeer && p.RecentActive && p.Match > most {
			transferee = id
			most = p.Match
		}
	})
	if transferee != 0 {
		l.drive.node.TransferLeader(transferee)
	}
	return transferee
}

// maybeSave takes a snapshot and compacts the log when enough entries have been
// applied. It also replaces the snapshot after a configuration change, because
// a new member rejects a snapshot that does not list it. The table is encoded
// on the cluster loop, after all entries applied so far.
func (l *etcdLog) maybeSave() {
	d := &l.drive
	if d.saving || (d.applied-d.saved < l.every && !(d.stale && d.saved > 0)) {
		return
	}
	d.saving = true
	d.stale = false
	d.saved = d.applied
	at, conf, b := d.applied, d.conf, l.appendDirectory(nil)
	l.onLoop(func() {
		b = append(b, l.table().snapshot()...)
		l.call(func() {
			d.saving = false
			if _, err := d.store.CreateSnapshot(at, conf, b); err == nil && at > l.keeps {
				d.store.Compact(at - l.keeps) // fails only if already compacted
			}
			l.maybeSave()
		})
	})
}

// appendDirectory encodes the members for a snapshot.
func (l *etcdLog) appendDirectory(b []byte) []byte {
	directory := l.drive.directory
	b = binary.AppendUvarint(b, uint64(len(directory)))
	for _, id := range slices.Sorted(maps.Keys(directory)) {
		b = appendText(b, string(identity(directory[id].name, directory[id].place)))
	}
	return b
}

// restore replaces the log, the configuration and the table with a snapshot.
func (l *etcdLog) restore(s *pb.Snapshot) {
	d := &l.drive
	r := reader{b: s.GetData()}
	directory := map[uint64]server{}
	for n := r.uvarint(); n > 0 && !r.bad; n-- {
		if x, ok := parseIdentity(r.text()); ok {
			directory[etcdID(x.name, x.epoch)] = x
		}
	}
	t, err := restore(r.b)
	if err != nil || r.bad {
		panic("cannot decode the leader's Raft snapshot: check that all nodes run the same version")
	}
	d.store.ApplySnapshot(s)
	m := s.GetMetadata()
	d.directory, d.conf, d.term, d.applied, d.saved = directory, m.GetConfState(), m.GetTerm(), m.GetIndex(),
		m.GetIndex()
	l.publish()
	l.onLoop(func() { l.reset(t) })
}
