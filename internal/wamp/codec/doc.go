// Package codec parses and encodes WAMP messages in JSON, MessagePack and CBOR. It validates their
// payloads without decoding them.
//
//	frame ──▶ Parser.Parse ──▶ Message{Type, ids, URI, Options, Payload}      payload: a slice of the frame
//	                                                               │
//	                         same serializer: the bytes as they are│  other serializer: Transcoder.TranscodePayload
//	                                                               ▼
//	frame ◀── AppendEvent, AppendInvocation, AppendResult, …  (dst []byte) []byte
//
// A message has a head (type, ids, options, URI), which the router interprets, and a payload
// (Arguments, ArgumentsKw), which only clients interpret. Parse decodes the head strictly: it
// checks the number and types of the elements, and requires unique string keys in options, real
// booleans, ids in [1, 2^53] and exactly one message per frame. It scans the payload once, to check
// that the payload is well-formed, that its text is UTF-8, and that at most MaxDepth containers are
// nested.
//
// Some values exist in only one serializer, such as MessagePack extensions, CBOR tags, indefinite
// lengths and big numbers. They pass unchanged to receivers that use the same serializer. For other
// receivers, the Transcoder writes the nearest value that they can read, as listed in
// docs/reference/serialization.md, or returns a TranscodeError if there is none. It never writes
// bytes that the receiver cannot read.
//
// The parser is deliberately lenient in these cases:
//   - null, an empty list in place of a dict, and an empty dict in place of a list are read as
//     empty. Strict realms reject the last two with Parser.CheckStrict.
//   - An unpaired surrogate is read as U+FFFD, and NaN and Infinity in JSON as null.
//   - An integer in the head may have any width, signed or not. It may also be a float that is a
//     whole number up to 2^53, because JavaScript's encoders write numbers above 2^32 as floats,
//     and Python's JSON writes 5000.0.
//   - Unknown keys in options are skipped. In messages with a payload, those that start with ppt_,
//     enc_ or x_ pass through to the receiver (Passthrough).
//
// # State, memory, goroutines
//
// The only state is scratch memory. A Parser or Transcoder belongs to one worker and is not safe
// for concurrent use. Everything that Parse returns aliases the frame or the Parser's scratch
// memory, and is valid until the next Parse or until the frame is overwritten. The Append functions
// append to the caller's slice, hold no references, and expect text in UTF-8. In steady state, only
// errors allocate.
//
// # Files
//
//	api.go           the main types: Message, Options, Payload and details
//	parse*.go        Parse, the grammar of each message type, the fast paths, options and error descriptions
//	repair_*.go      rewriting of common invalid messages that other clients could not read
//	cursor.go        valueReader, which reads all three serializers; payload.go validates Arguments and ArgumentsKw
//	msgpack.go, cbor.go, json*.go    scanning and validation of the values of each serializer
//	jsonblocks.go    the fast path that validates JSON payloads with AVX2; the build tag purego turns it off
//	append*.go       one writer for the three serializers, and the messages of routers and clients
//	transcode*.go    conversion of payloads between serializers; natural.go has bigUint, timestamp.go has times
//
// The package imports internal/wamp, the standard library and golang.org/x/sys/cpu.
//
// Sources: WAMP basic/messages.md, basic/building_blocks.md (Serializers),
// advanced/serialization_binary_json.md; RFC 8259, RFC 8949; the MessagePack specification,
// version 5.
package codec
