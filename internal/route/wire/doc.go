// Package wire defines the binary formats that workers and nodes exchange: forward frames,
// node-to-node requests and routing table elements. It only encodes and decodes them. Other
// packages decide when and where to send them.
//
//	frame.go      a message in transit to another worker, encoded alike for local and remote workers
//	options.go    the flags and the filter that the options of a PUBLISH select
//	sequence.go   the sequence number and the x_once stream of a publication
//	date.go       the date that orders a publication in the histories without per_topic
//	version.go    the version that orders the retained publications of a topic
//	volatile.go   the flag and the id of a publication that no replay buffer stores
//	element.go    one entry of a node's set in the routing tables
//	member.go     the element of a session that is a member of a topic
//	request.go    a request from one node to another, and its response
//	lanes.go      the lane of a link that each worker uses
//	protocol.go   the frame kinds and flags of each protocol version
//	reader.go     the encoding of numbers and strings in frames
//
// A frame begins with its destination, a session or a topic, and ParseDestination decodes only that
// part. Pass-through options travel with the payload, in the payload's serializer. The payload's
// bytes are never modified.
//
// # Versions
//
// A cluster can mix nodes of several versions. Each link negotiates a protocol version, and the
// first byte of a frame is the lowest version that can decode it (protocol.go). A worker encodes a
// frame once for all destinations, and DowngradeFrame converts it for a peer with an older version.
//
//	a new field     Add a flag in frame.go that announces it, and encode it after the existing fields. Older peers
//	                receive the frame without it, so extend requiredVersion and flagsKnownTo. Raise
//	                LatestProtocolVersion if its current value has been released.
//	a new kind      Add a Kind after the last one. Such frames are not sent to older peers, which is counted and
//	                logged. Use a new kind also for a field without which the frame would be wrong.
//	a new request   Add a RequestKind. A node that does not know it responds with a failure.
//	new state       Add an ElementKind. Older nodes ignore its elements, but still replicate them. Elements reach
//	                nodes without a direct link, and survive upgrades and downgrades. The encoding of existing
//	                elements, and of the frames inside them, must therefore never change.
//
// TestVersions in protocol_test.go shows a field and a kind that version 1 does not have. A field
// that older nodes decode and ignore needs no version (date.go, version.go, heldcopy.go).
package wire
