// Package wire defines the binary formats that workers and nodes exchange: forward frames,
// node-to-node requests and routing table elements. It only encodes and decodes them. Other
// packages decide when and where to send them.
//
//	frame.go      a message in transit to another worker, encoded alike for local and remote workers
//	options.go    the flags and the filter that the options of a PUBLISH select
//	sequence.go   the sequence number and the publisher sequence of a publication
//	date.go       the date that orders a publication in the histories without per_topic
//	version.go    the version that orders the retained publications of a topic
//	volatile.go   the flag and the id of a publication that no replay buffer stores
//	element.go    one entry of a node's set in the routing tables
//	member.go     the element of a session that is a member of a topic
//	request.go    a request from one node to another, and its response
//	lanes.go      the lane of a link that each worker uses
//	protocol.go   the first byte of a frame
//	reader.go     the encoding of numbers and strings in frames
//
// A frame begins with its destination, a session or a topic, and ParseDestination decodes only that
// part. Pass-through options travel with the payload, in the payload's serializer. The payload's
// bytes are never modified.
//
// # Versions
//
// During an upgrade, a node runs beside nodes of the previous release. Such a node refuses a
// RequestKind that it does not know, and replicates but ignores an unknown ElementKind. Every
// release raises link.ProtocolMax, so send a new frame kind or field only on links of that version.
//
// Elements are stored, so their encoding, and that of the frames inside them, must never change.
package wire
