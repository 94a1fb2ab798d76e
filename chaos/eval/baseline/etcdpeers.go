package baseline

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const (
	// etcdSilence is how long a peer may stay silent after a write before its
	// connection is replaced. After a partition, TCP's exponential backoff would
	// otherwise delay recovery by about the length of the partition.
	etcdSilence = 300 * time.Millisecond
	// etcdOutbox bounds a peer's send queue. A full queue is dropped entirely,
	// because the library probes the peer's position and resends from there.
	etcdOutbox = 4096
	// maxEtcdFrame bounds a message, which may contain a snapshot of the whole
	// table.
	maxEtcdFrame = 1 << 30
)

var errFrame = errors.New("oversized Raft message")

// etcdPeers is the transport for etcd/raft, with one connection in each
// direction per peer. The first frame on a connection is the dialer's identity,
// and the others are Raft messages. Each frame has a 4-byte length prefix.
type etcdPeers struct {
	l   *etcdLog
	mu  sync.Mutex
	all map[uint64]*etcdPeer
	due []*etcdPeer // peers to wake at the next flush; owned by the Raft goroutine
}

// etcdPeer is the send queue and outgoing connection to one incarnation of a
// peer.
type etcdPeer struct {
	id    uint64
	addr  string
	end   context.CancelFunc
	asked atomic.Int64 // Unix nanoseconds of the first write since the peer's last message, or 0
	mu    sync.Mutex
	queue []*pb.Message
	wake  chan struct{}
	conn  net.Conn // conn and b are owned by the peer's goroutine
	b     []byte
}

// greet returns the peer with the given ID, and starts its goroutine if it is
// new.
func (ps *etcdPeers) greet(id uint64, addr string) *etcdPeer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.all[id]
	if p == nil {
		ctx, end := context.WithCancel(ps.l.ctx)
		p = &etcdPeer{id: id, addr: addr, end: end, wake: make(chan struct{}, 1)}
		ps.all[id] = p
		ps.l.group.Go(func() { ps.serve(ctx, p) })
	}
	return p
}

// remove disconnects from a peer that has left the configuration.
func (ps *etcdPeers) remove(id uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.all[id]; p != nil {
		p.end()
		delete(ps.all, id)
	}
}

// send queues m for its recipient. The message is written after the next flush.
func (ps *etcdPeers) send(m *pb.Message) {
	ps.mu.Lock()
	p := ps.all[m.GetTo()]
	ps.mu.Unlock()
	if p == nil {
		return
	}
	p.mu.Lock()
	if len(p.queue) == etcdOutbox {
		p.queue = p.queue[:0]
	}
	p.queue = append(p.queue, m)
	p.mu.Unlock()
	if !slices.Contains(ps.due, p) {
		ps.due = append(ps.due, p)
	}
}

func (ps *etcdPeers) flush() {
	for _, p := range ps.due {
		select {
		case p.wake <- struct{}{}:
		default:
		}
	}
	ps.due = ps.due[:0]
}

// serve writes a peer's queued messages in batches until ctx ends.
func (ps *etcdPeers) serve(ctx context.Context, p *etcdPeer) {
	defer p.disconnect()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		}
		p.mu.Lock()
		ms := p.queue
		p.queue = nil
		p.mu.Unlock()
		silent := p.silent()
		if silent {
			p.disconnect()
		}
		err := p.write(ps.l, coalesce(ms))
		if err != nil {
			p.disconnect()
		}
		snapshot := slices.ContainsFunc(ms, func(m *pb.Message) bool { return m.GetType() == pb.MsgSnap })
		if err != nil || silent || snapshot {
			ps.l.call(func() { ps.l.delivered(p.id, snapshot, silent, err) })
		}
	}
}

// coalesce drops empty appends and successful append responses that a later
// message in ms supersedes. This is safe because Raft tolerates the loss of any
// message.
func coalesce(ms []*pb.Message) []*pb.Message {
	var news, answer *pb.Message
	out := make([]*pb.Message, 0, len(ms))
	for _, m := range slices.Backward(ms) {
		switch {
		case m.GetType() == pb.MsgApp:
			if news != nil && len(m.GetEntries()) == 0 && m.GetTerm() == news.GetTerm() {
				continue
			}
			news = m
		case m.GetType() == pb.MsgAppResp && !m.GetReject():
			if answer != nil && m.GetTerm() == answer.GetTerm() && m.GetIndex() <= answer.GetIndex() {
				continue
			}
			answer = m
		}
		out = append(out, m)
	}
	slices.Reverse(out)
	return out
}

func (p *etcdPeer) write(l *etcdLog, ms []*pb.Message) (err error) {
	p.b = p.b[:0]
	if p.conn == nil {
		p.conn, err = l.stream.dial(p.addr, etcdSilence, forLog)
		if err != nil {
			p.conn = nil
			return err
		}
		p.b = framed(p.b, func(b []byte) []byte { return append(b, identity(l.name, l.self)...) })
	}
	for _, m := range ms {
		p.b = framed(p.b, func(b []byte) []byte {
			b, err = proto.MarshalOptions{}.MarshalAppend(b, m)
			return b
		})
		if err != nil {
			return err
		}
	}
	now := time.Now()
	p.asked.CompareAndSwap(0, now.UnixNano())
	p.conn.SetWriteDeadline(now.Add(applyTimeout + time.Duration(len(p.b)>>20)*time.Second))
	_, err = p.conn.Write(p.b)
	if cap(p.b) > 2*etcdMessage {
		p.b = nil // release a buffer that grew for a snapshot
	}
	return err
}

// framed appends the output of f to b, with a length prefix.
func framed(b []byte, f func([]byte) []byte) []byte {
	at := len(b)
	b = f(append(b, 0, 0, 0, 0))
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

// silent reports whether the peer has sent nothing for etcdSilence after a
// write.
func (p *etcdPeer) silent() bool {
	asked := p.asked.Load()
	return p.conn != nil && asked != 0 && time.Now().UnixNano()-asked > int64(etcdSilence)
}

func (p *etcdPeer) disconnect() {
	if p.conn != nil {
		p.conn.Close()
		p.conn = nil
	}
	p.asked.Store(0)
}

// delivered reports the outcome of a snapshot, or a broken or silent
// connection, to the library.
func (l *etcdLog) delivered(to uint64, snapshot, silent bool, err error) {
	d := &l.drive
	if snapshot {
		status := raft.SnapshotFinish
		if err != nil {
			status = raft.SnapshotFailure
		}
		d.node.ReportSnapshot(to, status)
	}
	if err != nil || silent {
		d.node.ReportUnreachable(to)
		d.lost = d.lost || to == l.lead.Load()
	}
}

// accept serves incoming peer connections until the listener closes.
func (ps *etcdPeers) accept() {
	for {
		c, err := ps.l.stream.Accept()
		if err != nil {
			return
		}
		ps.l.group.Go(func() {
			defer context.AfterFunc(ps.l.ctx, func() { c.Close() })()
			defer c.Close()
			ps.read(bufio.NewReaderSize(c, 1<<16))
		})
	}
}

// read passes a peer's messages to the library until the connection ends. It
// drops messages addressed to an earlier incarnation, or to another node that
// used this port.
func (ps *etcdPeers) read(r *bufio.Reader) {
	b, err := readMessage(r, nil)
	s, ok := parseIdentity(string(b))
	if err != nil || !ok {
		return
	}
	id := etcdID(s.name, s.epoch)
	for {
		b, err = readMessage(r, b)
		if err != nil {
			return
		}
		m := &pb.Message{}
		if err := proto.Unmarshal(b, m); err != nil {
			return
		}
		if m.GetTo() != ps.l.id {
			continue
		}
		ps.greet(id, s.addr).asked.Store(0)
		select {
		case ps.l.inbox <- m:
		case <-ps.l.ctx.Done():
			return
		}
	}
}

// readMessage reads the next frame into b. The buffer grows as data arrives, so
// a false length prefix cannot cause a large allocation.
func readMessage(r *bufio.Reader, b []byte) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return b, err
	}
	n := int(binary.BigEndian.Uint32(size[:]))
	if n > maxEtcdFrame {
		return b, errFrame
	}
	b = b[:0]
	for len(b) < n {
		at := len(b)
		more := min(n-len(b), etcdMessage)
		b = slices.Grow(b, more)[:at+more]
		if _, err := io.ReadFull(r, b[at:]); err != nil {
			return b, err
		}
	}
	return b, nil
}
