package link

// Life is one run of a node (crdt.Life's two numbers; this package imports nothing of ours).
type Life struct{ Epoch, Nonce uint64 }

// Lanes is how many data lanes a link has by default; lane 0 is control.
const Lanes = 4

// InputKind says which fields of an Input count.
type InputKind uint8

const (
	// Conn, Dialed, Relay: a new connection to (or from) this peer is open; the handshake begins on it
	InUp InputKind = iota + 1
	// Conn, Refused: it closed. Conn 0: no connection came of FxDial (Refused: it was refused or failed at
	// once), or, Relay, of FxRelayPath
	InDown
	InBytes // Conn, Bytes: one link frame from it
	// Lane (any hash; taken mod the number of lanes), Call, Event, Bytes: one forward frame to send, copied
	InData
	InControl // Bytes: one control frame to send on lane 0, copied
	InVersion // Version: our table version from now on (stamped on data frames)
	// Version: the peer's table version that our routing has reached; Life: whose, zero for the current one
	InReached
	InMember // Alive: SWIM's opinion
	InCredit // On: our workers can (not) take more from this peer
	InCalls  // On: calls to or from the peer are under way; answers FxCalls
	// we leave: answers are flushed (2 s at most), then the peer is told and the connection closed
	InRetire
	// Bytes: one relay item (see RelayPaths) to write on the current connection, at once; only while Relays()
	// holds
	InRelay
	InTick
	InShed // the node is short of memory: if there is no path, the window is given up
)

// Input is one step's input. Now is nanoseconds of a monotonic clock.
type Input struct {
	Kind    InputKind
	Now     int64
	Conn    uint64
	Dialed  bool
	Refused bool
	Relay   bool // the connection is a virtual one, over a common neighbour
	Alive   bool
	On      bool
	Call    bool // the frame is a CALL: void if calls to the peer fail before it is acknowledged
	Event   bool // the frame may be dropped (and is counted) when the window is full while a path is up
	Lane    uint64
	Version uint64
	Life    Life
	Bytes   []byte // InBytes: kept as it is until the effects of the Step have been done, they may alias it
}

// EffectKind says which fields of an Effect count.
type EffectKind uint8

const (
	// Conn, Bytes: write one link frame (at most MaxFrame); valid until the next Step, from Flush until the
	// next Flush
	FxWrite EffectKind = iota + 1
	FxClose            // Conn, Text: why; On: at once, what has not left must not leave any more
	// dial the peer now (the caller knows its addresses); answered by InUp, or by InDown with Conn 0, within
	// DialTimeout
	FxDial
	// Lane, Bytes, Version (its table stamp): one forward frame from the peer, in order per lane, exactly once;
	// valid until the next Step
	FxData
	FxControl // Bytes: one control frame from the peer, in order; valid until the next Step
	// Life, Version, Resumed: the peer's life and head version as last told; a path is up (again). Resumed:
	// same life, nothing lost
	FxUp
	FxSuspect // no bytes within the dead time, or the connection broke
	// the call grace is over: calls to the peer fail now. Again for each CALL that comes later and finds no
	// path
	FxCallsFail
	// Lost: lossy reset or a new life of the peer; calls older than it end on both sides. Lost is what we
	// gave up (an upper bound, see Stats). On: it was the peer in its same life, so something for us is lost
	FxLost
	FxDown   // no path and the window's time is over, or the peer has left
	FxPaused // Lane, On: the lane's window or credit is used up: pause its origins / go on
	// Text: the peer refused us (other key, same name, version): what to do about it
	FxRefused
	FxWakeAt // At: step with InTick at this time at the latest; only Flush says so
	// Conn (the current one, if that is a virtual one): open a virtual connection over a neighbour that has
	// not failed yet; answered by InUp, or InDown with Conn 0, both with Relay
	FxRelayPath
	FxRelay    // Bytes: one relay item from the peer, for RelayPaths; valid until the next Step
	FxOutlived // Life: the peer refuses us, since it knows this newer life of our name
	// Bytes: the list of the peer's live direct neighbours, for RelayPaths; valid until the next Step
	FxNear
	// Bytes (16), Version: the peer's heartbeat: digest of its tables and its table version
	FxDigest
	FxCalls // nothing has moved for a while: InCalls says whether calls are still under way
)

// Effect is one thing that the caller of Step has to do, in order.
type Effect struct {
	Kind    EffectKind
	On      bool
	Resumed bool
	Conn    uint64
	Lane    uint8
	Life    Life
	Version uint64
	At      int64
	Bytes   []byte
	Text    string
	Lost    uint64 // frames given up
}
