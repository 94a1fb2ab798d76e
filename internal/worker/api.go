package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// Conn is a connection as its worker names it (transport.ConnID in production, any number in tests and the
// simulator).
type Conn uint64

// InputKind says which fields of an Input count.
type InputKind uint8

const (
	InOpened  InputKind = iota + 1 // Conn, Serializer, MaxMessage, Channel
	InMessage                      // Conn, Bytes: one WAMP message, valid during Step
	InClosed                       // Conn, Lost: why, nil for an orderly end; On: it timed out
	// Conn, Level (see outboxDrained); with outboxFull also On (the message was urgent) and Token (of its FxSend)
	InPressure
	// Node, Bytes: one frame from a worker of this node (Node 0) or of another, valid during Step
	InFrame
	InApplied    // Token, Err (URI of the refusal, "" if applied), ID; for OpRetain, Level is the Limit that was reached
	InNodeLost   // Node: calls to it fail now; its later answers are ignored
	InNodePaused // Node, On: the link's lane is full: pause sessions that send to it / go on
	InTick       // nothing but Now
	// the node is shutting down: GOODBYE system_shutdown to all; with On to those with calls under way when
	// these are over
	InDrain
	// Session, ID (the registration), Err (the reason): the tables have ended a registration of it
	InRevoked
	InNodeUp   // Node: a path to it exists again (ends InNodeLost); new calls may go to it
	InHistory  // Realm, History, Level (HistoryKeep, …): to worker 0
	InResponse // Token, Response: the result of an FxQuery; the payload is valid during Step
	// Session, Err (the reason), Text (for people, "" for none), On (its leave is not reported), By (who wants
	// it, for the log): it gets GOODBYE and is over
	InKill
	InUnsubscribe // Session, ID (the subscription), Err (the reason, "" for none): it is not a subscriber any more
	InReloaded    // Realms.Reload has changed what roles may do
	InView        // View: the next one for the event store
	// On: a drain postpones the sessions that get no GOODBYE, see Worker.Postponed; without On it ends them now
	InPostpone
	InRealmsFreed    // Freed
	InSweep          // Sweep: its next step
	InPresence       // Presence
	InPremature      // Session, ID: other nodes have published this testament of a session that is still open
	InRetainedMissed // Realm, Text (a topic): its subscribers may have missed a retained testament, or the event after one
	InConverted      // the Conversion of the last FxConvert has run
	InInflated       // Conn, ID: its next message counts as so many more against its rate
	InTruncated      // Conn, Bytes: the beginning of a message that exceeds Worker.MessageLimit, valid during Step
	InRecorded       // ID: so many more of the awaited OpRecord are on a peer, or have none to wait for
)

// Input is one step's input. Now is the turn's clock reading in nanoseconds of a monotonic clock.
type Input struct {
	Kind       InputKind
	Now        int64
	Conn       Conn
	Serializer wamp.Serializer
	MaxMessage int
	Channel    *auth.Channel
	Level      uint8
	Node       route.NodeSlot
	On         bool
	Token      uint64
	ID         uint64
	Session    uint64
	Err        string
	Text       string
	Within     int64 // of InDrain with On: nanoseconds in which the sessions leave, one after the other
	Bytes      []byte
	Response   *route.Response
	Realm      string
	History    *route.HistoryConfig
	View       *eventstore.View
	Presence   *route.PresenceUpdate
	Freed      []*route.Realm
	Sweep      *Sweep
	By         string
	Lost       error
}

// EffectKind says which fields of an Effect count.
type EffectKind uint8

const (
	FxSend    EffectKind = iota + 1 // Conn, Bytes, Urgent, Token (usually 0, for InPressure)
	FxFanout                        // Conns, and Bytes unless Token is set: see Worker.Message
	FxClose                         // Conn, GoingAway: flush, then close
	FxReset                         // Conn: drop and close at once
	FxPause                         // Conn
	FxResume                        // Conn
	FxLimit                         // Conn, N: largest message accepted from now on
	FxPost                          // Worker, Bytes: a frame for another worker of this node
	FxForward                       // Nodes, Lane (any number; equal ones stay in order), Bytes: a frame for other nodes
	FxPropose                       // Op, Token: to this node's Tables; answered by InApplied
	FxWakeAt                        // N: step again (InTick) at this time at the latest
	FxLog                           // Text, Level: for a person, once; never on the hot path
	// Op (OpSessionOpen, OpSessionOver, OpTestament, OpTestamentOver, OpRetain): to this node's Directory or
	// Retention; there is no answer
	FxSession
	FxQuery // Query, Token: to the owner of the tables; answered by InResponse
	FxEnded // Conn, End: for the log; before the client is told
	// Conn, N (for Worker.Judgement): for the log; a hook has refused a message or failed, or would have changed
	// something
	FxJudged
	FxDenied           // Conn, and the fields that Worker.Denial reads: for the log
	FxCompress         // Conn, N (a route.Compression): for the messages that follow
	FxPauseCompression // Conn, N: 1 pauses it without losing the context, 0 resumes it
	FxConvert          // run Worker.Conversion outside the loop; InConverted follows
)

// Effect is one thing that the caller of Step has to do, in order. Bytes, Conns, Op and End alias the
// worker's memory and are valid until its next Step; Query is the caller's.
type Effect struct {
	Kind      EffectKind
	Urgent    bool
	GoingAway bool // the reason is the node's shutdown
	Level     int8
	Worker    uint8
	Nodes     broker.NodeSet
	Conn      Conn
	Lane      uint64
	Token     uint64
	N         int64
	Bytes     []byte
	Conns     []Conn
	Op        *route.Op
	Query     *route.Query
	End       *End
	Text      string
}
