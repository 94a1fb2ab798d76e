package session

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
)

// Conn identifies a connection. It is a transport.ConnID in production, and any number in tests and
// the simulator.
type Conn uint64

// EffectKind is the type of an Effect. The comment of each kind states the action, and lists the
// fields of Effect that it uses.
type EffectKind uint8

const (
	// send a message to a client: Conn, Bytes, Urgent, MayWait, Token (usually 0; see
	// InOutboxPressure)
	FxSend            EffectKind = iota + 1
	FxFanout                     // send one message to all Conns: Urgent; Bytes, or Core.Message if Token is set
	FxClose                      // flush the output of Conn, then close it: Conn, GoingAway
	FxResetConnection            // discard the output of Conn and close it at once
	FxPause                      // stop reading from Conn
	FxResume                     // continue reading from Conn
	FxSetMessageLimit            // accept messages of at most N bytes from Conn from now on
	FxPostToWorker               // send a frame to another worker of this node: Worker, Bytes
	// send a frame to other nodes: Nodes, Bytes, Lane (frames of one lane stay in order)
	FxForward
	// propose a change of this node's tables: Op, Token; InProposalResult follows
	FxPropose
	FxWakeAt // step the worker again (InTick) at time N at the latest
	FxLog    // write a log message, which never happens on the hot path: Text, Level
	// FxNotifyClusterLoop sends the cluster loop an operation that gets no response: Op (such as
	// OpSessionOpen, OpTestamentAdd or OpRetain).
	FxNotifyClusterLoop
	FxQuery         // send a query to the cluster loop: Query, Token; InQueryResponse follows
	FxLogSessionEnd // log the end of a session: Conn, End; precedes the last message to the client
	// FxHookReport logs that a hook has refused a message, has failed, or would have changed the
	// message: Conn, N (the index of the hook's report).
	FxHookReport
	FxLogDenial        // log a denied request: Conn, and the fields that Worker.Denial reads
	FxSetCompression   // set the compression of the following messages to Conn: N (a route.Compression)
	FxPauseCompression // pause (N is 1) or resume (N is 0) the compression of Conn, preserving its context
	// run Core.Conversion, a payload conversion, outside the event loop; InPayloadConverted
	// follows
	FxConvertPayload
	FxStartHTTPCall  // send a call to an HTTP backend: Token (see HTTPCallOf); InHTTPResponse follows
	FxCancelHTTPCall // abort the call of an FxStartHTTPCall: Token
	// charge the current client for a history read, whose work follows in later steps: N (a
	// route.QueryKind)
	FxReadAccepted
	FxSignOfLife    // show a paused client that the node is alive: Conn
	FxSetHeartbeats // start (N is 1) or stop (N is 0) the heartbeats of Conn
)

// Effect is an action that the caller of Step has to perform, in order. Bytes, Conns, Op and End
// alias the worker's memory and are valid until its next Step. The caller owns Query.
type Effect struct {
	Kind      EffectKind // determines which other fields are set; see the EffectKind constants
	Urgent    bool       // the message must not be dropped; with FxSend, it may exceed the outbox limit by a quarter
	MayWait   bool       // a saturated loop may delay the message like an event
	GoingAway bool       // the connection is closed because the node is shutting down
	Level     int8       // for FxLog, the slog.Level of the message
	Worker    uint8
	Nodes     topics.NodeSet
	Conn      Conn
	Lane      uint64 // for FxForward, a hash that selects the lane of each link
	Token     uint64 // identifies the effect in later inputs or calls; see the EffectKind constants
	// N is a number whose meaning depends on Kind; see the EffectKind constants.
	N     int64
	Bytes []byte
	Conns []Conn
	Op    *route.Op
	Query *route.Query
	End   *End
	Text  string
}
