package link

// State is the state of a link.
type State uint8

const (
	Idle    State = iota // the link has never been up
	Up                   // a path is up
	Suspect              // the path was lost; frames wait in the window
	Down                 // after a lossy reset; frames are rejected and counted until the peer is back
	Left                 // the local node has shut the link down
)

// String returns the name of the state in lowercase.
func (s State) String() string {
	return [...]string{"idle", "up", "suspect", "down", "left"}[s]
}

// Machine is the link to one peer for one incarnation of the local node. It never blocks, and its
// behavior depends only on its inputs and Config.Nonce. It is not safe for concurrent use.
type Machine struct {
	cfg  Config
	send [allLanes]sendLane // 0..cfg.Lanes are used
	recv [allLanes]recvLane // whatever the peer uses
	pool chunkPool

	// The pair of lives.
	peerLife  Life   // proven; zero before the first handshake
	fresh     bool   // no state has been exchanged with this life yet
	reached   uint64 // the version of this life's table that our routing has
	nextLife  Life   // InReached came for this life before its handshake,
	nextReach uint64 // with this version
	resets    uint64 // our lossy resets
	resetNow  bool   // one has happened since the path was last up
	theirs    uint64 // the peer's resets, as last told
	head      uint64 // the peer's table version, as last told
	lostFirst tally  // frames given up with earlier lives of the peer

	// Connections.
	cur        *conn  // the one that is read: awaitState or open
	stale      uint64 // superseded by cur, closed once cur is open; 0: none
	pending    []*conn
	generation uint64 // of cur, or of the last one
	bySmaller  bool
	dialing    bool // FxDial is out
	dialEnd    int64
	dialAt     int64 // not before
	dialTries  int
	slowDial   bool // refused: only a person can change that
	askedUntil int64
	relayPath  relayPath

	// The path.
	state       State
	heard       int64 // last bytes from cur
	unheard     bool  // the peer has to tell first that it hears us on cur, for which bytes are no proof
	excused     int64 // until then it may say so because we were late
	relayed     bool  // what srtt was measured on
	noPathSince int64 // frames or calls may be waiting since then; 0: a path is up, or nothing waits
	callsFailed bool  // since then
	alive       bool  // SWIM's opinion
	gone        bool  // the peer said goodbye for ever
	byeSeen     bool
	retiring    bool
	retireEnd   int64
	refusedText string
	refusedAt   int64
	srtt        int64
	rttFrom     int64 // echoes of earlier heartbeats measure an outage, or our own lateness, and not the path
	rttMin      int64 // of the path, as far as it is known; 0: unknown
	pinged      int64 // when our last heartbeat left
	pingedIdle  bool  // with nothing of ours queued before it
	asked       int64 // when the first of them left that the peer should have told of and has not; 0: none
	askedLast   int64 // when the last of those left
	wake        int64 // the last FxWakeAt, 0 when it was answered

	// Items that travel with the data.
	version     uint64 // ours
	digest      [digestLen]byte
	theirDigest [digestLen]byte
	beatAt      int64
	answer      bool   // the peer has asked for a heartbeat
	resting     bool   // the link is at rest, see rest.go, where all of these are used
	records     uint64 // sent and received, as last counted
	movedAt     int64  // when they were last more than before
	calls       bool   // some may be under way
	callsSeen   uint64 // that were sent and received, as last counted
	callsAsked  int64
	ahead       int64
	ping        int64 // the peer's last, and when it came
	pingAt      int64
	unacked     int // bytes since our last ack
	unackedAt   int64
	stop        bool // we take no more
	stopTold    bool
	near        []byte // list of our live direct neighbours
	nearTold    bool   // on cur
	rbuf        []byte // the last relay item written
	turn        int    // the data lane that goes first next time
	wbuf        []byte
	wbufUsed    int  // most of it used since the last heartbeat
	held        bool // a lane may hold frames
	heldBefore  bool
	used, spare []byte // reassembly buffers: lent to an effect, free
	stats       Stats
}

// New returns the machine for one peer. It is inactive until its first input.
func New(cfg Config) *Machine {
	m := &Machine{cfg: cfg.withDefaults()}
	for i := range m.send {
		m.send[i].reset()
		m.recv[i].reset()
	}
	return m
}

// Step processes one input and appends the resulting effects to out, in order. Their Bytes are
// valid until the next Step; those emitted by Flush stay valid until the next Flush. Step never
// panics on malformed input.
func (m *Machine) Step(in *Input, out []Effect) []Effect {
	m.reclaim()
	switch in.Kind {
	case InData:
		return m.onSend(in, m.LaneOf(in.Lane), out)
	case InBytes:
		out = m.late(in.Now, out)
		out = m.onBytes(in, out)
		if m.cur != nil && m.state == Up {
			return out
		}
	case InControl:
		return m.onSend(in, 0, out)
	case InRelay:
		return m.onRelayOut(in, out)
	case InUp:
		out = m.onUp(in, out)
	case InDown:
		out = m.onDown(in, out)
	case InVersion:
		m.version = in.Version
		return out
	case InReached:
		return m.onReached(in, out)
	case InMember:
		m.onMember(in)
		if !in.Alive && m.resting {
			m.beatAt = in.Now // the peer may be silent here, too
		}
	case InCredit:
		m.stop = !in.On
		return out
	case InShed:
		if m.state != Up && m.state < Down {
			out = m.giveUp("the windows of all links exceed their budget", out)
		}
	case InCalls:
		m.calls = in.On
		return out
	case InRetire:
		out = m.onRetire(in.Now, out)
	case InTick:
		out = m.late(in.Now, out)
		out = m.timers(in.Now, out)
	}
	return m.maybeDial(in.Now, out)
}

// LaneOf returns the data lane, from 1 to Config.Lanes, for frames with the given hash. FxPaused
// uses the same lane numbers.
func (m *Machine) LaneOf(hash uint64) uint8 { return uint8(1 + hash%uint64(m.cfg.Lanes)) }

// State returns the state of the link.
func (m *Machine) State() State { return m.state }

// Protocol returns the protocol version of the current connection, or 0 if no connection has
// completed its handshake. The version is negotiated end to end, even on a relayed path.
func (m *Machine) Protocol() uint8 {
	if m.cur == nil || m.cur.phase != open {
		return 0
	}
	return m.cur.version
}

// RTT returns the smoothed round-trip time in nanoseconds, or 0 before the first measurement.
func (m *Machine) RTT() int64 { return m.srtt }

// Acked returns the number of data records that the peer's current incarnation has acknowledged. An
// increase shows that a full window is making progress.
func (m *Machine) Acked() (n uint64) {
	for i := 1; i < allLanes; i++ {
		n += m.send[i].acked
	}
	return n
}

// PeerLife returns the peer's authenticated incarnation, or the zero value before the first
// handshake.
func (m *Machine) PeerLife() Life { return m.peerLife }

// SetDigest sets the table digest that future heartbeats carry.
func (m *Machine) SetDigest(d [16]byte) { m.digest = d }

// Stats holds a link's counters, which cover the local incarnation, and its current gauges.
type Stats struct {
	DataOut, ControlOut uint64 // frames accepted for sending
	DataIn, ControlIn   uint64 // frames delivered
	BytesOut, BytesIn   uint64 // bytes in batches
	Writes              uint64

	// Lost counts the frames discarded by lossy resets, by a restart of the peer, or while the link
	// was down. It is an upper bound until the same incarnation of the peer reconnects.
	Lost      uint64
	LostKinds [LostKinds]uint64 // Lost, by kind
	PeerLost  uint64            // records that the peer discarded, inferred from its sequence numbers
	Shortened uint64            // times that the link resumed without some of the peer's records
	Dropped   uint64            // events dropped because the window was full while a path was up
	TooLarge  uint64            // frames rejected for exceeding MaxMessage
	// Cancelled counts the calls that were voided before being acknowledged, or rejected after
	// FxCallsFail.
	Cancelled uint64
	Voided    uint64 // voided calls received

	Held        uint64 // frames that waited for a table version
	HeldTooLong uint64 // of those, frames delivered before the version arrived
	HeldExpired uint64 // of those, frames delivered because HoldTime expired
	Duplicates  uint64 // duplicate records skipped
	Faults      uint64 // connections closed for protocol violations
	Refused     uint64 // handshakes rejected by this end
	Ups         uint64 // paths that came up
	Resumed     uint64 // of those, paths that resumed without loss
	Resets      uint64 // local lossy resets
	Rivals      uint64 // simultaneous connection attempts, of which one was dropped
	Superseded  uint64 // connections replaced by a newer one
	Unheard     uint64 // times that this end received from the peer while the peer received nothing
	Stopped     uint64 // connections dropped because this process was suspended for longer than the dead time
	RelayPaths  uint64 // relayed paths that came up

	RelayOut, RelayIn           uint64 // relay items on this connection, relayed by either end
	RelayBytesOut, RelayBytesIn uint64

	WindowBytes   int // bytes kept until the peer acknowledges them
	InflightBytes int // of those, bytes written to the current connection
}

// Stats returns a copy of the counters and gauges.
func (m *Machine) Stats() Stats {
	s := m.stats
	lost := m.lostFirst
	s.Resets = m.resets
	for i := range m.send {
		l := &m.send[i]
		lost.add(&l.lost)
		s.WindowBytes += l.bytes
		s.InflightBytes += l.inflight
	}
	s.Lost = lost.lost()
	copy(s.LostKinds[:], lost[:])
	return s
}
