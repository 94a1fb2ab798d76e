// Package link is the connection between two routers as a pure state machine: input and tick in, effects out.
//
// A [Machine] stands for one peer during one life of ours. It owns everything that has to outlive a
// connection: the sequence numbers, the windows of unacknowledged frames, the reassembly, and the frames that
// wait for a version of the tables. The executor (the loop that owns the socket) moves the bytes. It reports
// connections with InUp and InDown and frames with InBytes, and it writes what FxWrite says. At the end of
// its turn it calls [Machine.Flush], which gathers everything of that turn into one frame, so a thousand
// forward frames cost one write.
//
//	InData ──▶ lane 1..L ─┐                                        ┌─▶ reassembly ─▶ held for its table version ─▶ FxData
//	InControl ─▶ lane 0 ──┴─▶ window (until acked) ──Flush──▶ batch ┴─▶ FxControl
//	                              ▲                                       │
//	                              └────────────── cumulative ack ◀────────┘
//
// Lanes. Lane 0 carries control and goes first. Each data lane takes the frames of certain senders,
// chosen by a number, so the order per sender holds. A large frame is cut into records of at most 64 KiB, so it
// does not hold up the other lanes. Each lane numbers its records from 1, and goes on counting as long as
// both lives last.
//
// Connections. The state belongs to the pair of lives; a connection only carries it. Every connection begins
// with a handshake:
//
//	dialer                                acceptor
//	  hello  {versions, cluster, name, life, challenge, generation}  ──▶
//	  ◀──  answer {its hello, proof over both hellos}
//	  proof  {proof over both hellos, state of the lanes}  ──▶          accepted here,
//	  ◀──  state  {state of the lanes}                                  and here
//
// For each lane the state says what is kept (base), what comes next, and what is expected from the other end.
// So both ends resume without a gap or a duplicate. A connection's generation is one more than the highest
// that either end had accepted, and the connection with the higher generation is read. If both ends dial at
// the same time, two connections have the same generation; then the one counts that the smaller name dialed.
// A node that cannot prove the cluster's key changes nothing here, except for the memory of one handshake.
// Bytes after the handshake are not authenticated; TLS links do that.
//
// Versions. The two ends use the latest protocol version that both speak (Machine.Protocol). If there is
// none, they refuse each other and say what to do. The version is that of the two ends, also if a neighbour
// carries their frames. It holds for the content, too: and control frames (gossip) that need a later version
// are not sent. Within a version, items and fields are only added, and an end skips those that it does not
// know.
//
// States of the link:
//
//	Idle ──up──▶ Up ──silent for D, or broken──▶ Suspect ──30 s, or window full: lossy reset──▶ Down
//	              ▲──────────bytes, or resume───────┘ └─ 250 ms, or dial refused: calls fail       │
//	              └──────────────────────────────up again─────────────────────────────────────────┘
//
// A lossy reset gives up what the window holds. The sequence goes on behind it: the next handshake tells the
// new base, the receiver skips, and both ends end the older calls. The machine counts what it gave up by kind
// (events, calls, answers and control). The count is an upper bound at first. When the same life of the peer
// has told how much had arrived, it is exact: sent = arrived + lost (+ cancelled, for calls that were made
// void).
//
// Rest. Heartbeats come four times a second while anything moves or calls are under way. Else the link is at
// rest, and there is a question and its answer every two seconds (rest.go). A heartbeat that asks for an answer goes
// with the first frame after a rest, so silence is found out as soon as on a busy link. With a node of the first
// release both ends always beat at full rate.
//
// Paths that carry only one way. A heartbeat says for how long its sender has not heard the other end. If an
// end hears but is not heard for the dead time, it becomes Suspect like the end that does not hear, until a
// heartbeat says otherwise.
//
// Relay. When the direct path is lost, the machine looks for a direct path and for one over a common
// neighbour at the same time. To the machine such a path is a virtual connection: FxRelayPath asks for one and
// InUp brings it, with handshake and generation. So it authenticates end to end, lanes resume over it, and a
// later direct one replaces it. [RelayPaths] keeps the virtual connections of all machines of a node and chooses
// the neighbour: the least sum of round trips as heartbeats list them, then the least name.
//
//	A                                  C                                  B
//	machine for B ──▶ machine for C ══▶ machine for A ─▶ machine for B ══▶ machine for C ──▶ machine for A
//	      frame        item {from A, to B, number, frame}, outside of any lane                frame
//
// C passes an item on as it is, once, from the sender that it names to the receiver that it names, if both
// are live direct neighbours. If they are not, or if B's outbox has no room, C ends the virtual connection.
// Nothing waits in C, and C keeps nothing. A node that does not announce relay items in its hello gets none.
//
// The package imports nothing of ours. One goroutine owns a Machine: the loop of its socket.
package link
