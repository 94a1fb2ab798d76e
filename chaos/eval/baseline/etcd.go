package baseline

import (
	"context"
	"hash/fnv"
	"log"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Timeouts of etcd/raft, in ticks. The library randomizes the election timeout
// between one and two times etcdElection, which is 150 to 300 ms with 10 ms
// ticks.
const (
	etcdElection  = 15
	etcdHeartbeat = 3
)

// Limits of etcd/raft.
const (
	etcdMessage     = 1 << 20 // bytes of entries per message
	etcdMaxInflight = 512     // unacknowledged append messages per follower
	etcdInbox       = 1024    // received messages not yet stepped; readers block when it is full
	// The log takes a snapshot every etcdSnapshotEvery entries, and then compacts
	// all but the last etcdTrailing. These are the defaults of hashicorp/raft.
	etcdSnapshotEvery = 8192
	etcdTrailing      = 10240
)

// etcdLog implements library with etcd/raft and in-memory storage. A single
// goroutine drives the RawNode (see etcdrun.go). Other goroutines reach it
// through call.
type etcdLog struct {
	hooks
	name   string
	self   place
	id     uint64
	beat   time.Duration // the tick interval
	stream *stream
	peers  *etcdPeers
	inbox  chan *pb.Message
	every  uint64 // etcdSnapshotEvery
	keeps  uint64 // etcdTrailing

	ctx    context.Context
	cancel context.CancelFunc
	group  sync.WaitGroup

	mu    sync.Mutex
	calls []func()
	wake  chan struct{} // signals that calls is not empty

	lead    atomic.Uint64 // the leader's ID, or 0 if it is unknown
	leading atomic.Bool   // this node is leader and has applied all entries of earlier terms
	known   atomic.Pointer[[]server]

	drive etcdDrive
}

// openEtcd is the etcd/raft counterpart of openLog.
func openEtcd(
	at, advertised, name string, epoch uint64, bootstraps bool, tick time.Duration, out *slog.Logger,
) (*etcdLog, error) {
	l := &etcdLog{
		name: name, beat: tick, id: etcdID(name, epoch), inbox: make(chan *pb.Message, etcdInbox),
		wake: make(chan struct{}, 1), every: etcdSnapshotEvery, keeps: etcdTrailing,
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	var err error
	// etcd/raft forwards proposals in its own messages, so connections for
	// proposals are rejected.
	propose := func([]byte) error { return errNoLeader }
	l.stream, err = listen(at, advertised, propose, func(c net.Conn) { l.asked(l.ctx, c) })
	if err != nil {
		return nil, err
	}
	l.self = place{addr: l.stream.Addr().String(), epoch: epoch, bootstraps: bootstraps}
	l.peers = &etcdPeers{l: l, all: map[uint64]*etcdPeer{}}
	l.known.Store(new([]server))
	store := raft.NewMemoryStorage()
	node, err := raft.NewRawNode(&raft.Config{
		ID: l.id, ElectionTick: etcdElection, HeartbeatTick: etcdHeartbeat, Storage: store,
		MaxSizePerMsg: etcdMessage, MaxInflightMsgs: etcdMaxInflight,
		PreVote: true, CheckQuorum: true, StepDownOnRemoval: true,
		Logger: etcdLogger{&raft.DefaultLogger{Logger: log.New(slogWriter{out}, "", 0)}},
	})
	if err != nil {
		l.close()
		return nil, err
	}
	l.drive = etcdDrive{node: node, store: store, directory: map[uint64]server{}}
	return l, nil
}

// start implements library.
func (l *etcdLog) start() error {
	l.stream.serve()
	l.group.Go(l.peers.accept)
	l.group.Go(l.run)
	return nil
}

// etcdID returns the Raft ID of an incarnation, which is a hash of its
// serverID. It avoids 0 and the two highest values, which the library reserves.
func etcdID(name string, epoch uint64) uint64 {
	h := fnv.New64a()
	h.Write([]byte(serverID(name, epoch)))
	return max(h.Sum64()>>1, 1)
}

// call schedules f on the Raft goroutine. It does not block.
func (l *etcdLog) call(f func()) {
	l.mu.Lock()
	l.calls = append(l.calls, f)
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *etcdLog) called() []func() {
	l.mu.Lock()
	defer l.mu.Unlock()
	fs := l.calls
	l.calls = nil
	return fs
}

// bootstrap implements journal.
func (l *etcdLog) bootstrap() { l.call(l.bootstrapNow) }

// meet implements journal. It does nothing, because configuration changes carry
// the members' addresses.
func (l *etcdLog) meet(string, place, bool) {}

// where implements library.
func (l *etcdLog) where() place { return l.self }

// sent implements library.
func (l *etcdLog) sent() uint64 { return l.stream.sent.Load() }

// leader implements library.
func (l *etcdLog) leader() string {
	for _, s := range l.servers() {
		if etcdID(s.name, s.epoch) == l.lead.Load() {
			return s.name
		}
	}
	return ""
}

// leads implements journal.
func (l *etcdLog) leads() bool { return l.leading.Load() }

// led implements journal.
func (l *etcdLog) led() bool { return l.lead.Load() != 0 }

// servers implements journal.
func (l *etcdLog) servers() []server { return slices.Clone(*l.known.Load()) }

// propose implements journal.
func (l *etcdLog) propose(e *entry) {
	x := &pb.Entry{Data: e.append(nil)}
	l.call(func() { l.drive.fresh = append(l.drive.fresh, x) })
}

// do implements journal.
func (l *etcdLog) do(j job, done func(ok bool)) { l.call(func() { l.begin(j, done) }) }

// keep implements journal.
func (l *etcdLog) keep(f func(context.Context)) { l.group.Go(func() { f(l.ctx) }) }

// close implements journal. A leader first transfers leadership, which takes at
// most two election timeouts.
func (l *etcdLog) close() {
	if l.leads() {
		l.transferLeadership()
	}
	l.cancel()
	l.stream.Close()
	l.group.Wait()
	l.stream.wait()
}

// transferLeadership hands leadership to another voter, if there is one, and
// waits for the transfer.
func (l *etcdLog) transferLeadership() {
	transferee := make(chan uint64, 1)
	l.call(func() { transferee <- l.startTransfer() })
	if <-transferee == 0 {
		return
	}
	retry := time.NewTicker(l.beat)
	defer retry.Stop()
	for end := time.Now().Add(2 * etcdElection * l.beat); l.lead.Load() == l.id && time.Now().Before(end); {
		<-retry.C
	}
}

// etcdLogger forwards the library's warnings and errors to the node's log, and
// drops its info messages.
type etcdLogger struct{ *raft.DefaultLogger }

// Info implements raft.Logger.
func (etcdLogger) Info(...any) {}

// Infof implements raft.Logger.
func (etcdLogger) Infof(string, ...any) {}
