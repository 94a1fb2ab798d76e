package worker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp/codec"
)

// scratchBuffers is memory that steps reuse, so that they do not allocate.
type scratchBuffers struct {
	requestFrame     wire.Frame // a frame that is built for a publisher or caller
	replyFrame       wire.Frame // a frame that is built to go back to a caller or sender
	receivedFrame    wire.Frame // the frame that was received from another worker
	refusedCallFrame wire.Frame // a call that a callee's worker has returned
	reparsedFrame    wire.Frame // a stored frame, such as a testament or a delayed event, parsed again

	ops           []route.Op // the operations that the step's effects point to
	elementBuffer []byte     // a table element that is being encoded
	effectsCopy   []Effect   // a copy of the step's effects, used by announceLargeMessages and holdOutput

	// a retained event; it has its own frame because it may be sent while another frame is being
	// delivered
	retainedEventFrame   wire.Frame
	invocationDetails    codec.InvocationDetails
	authorizationRequest *codec.Message // see requestToAuthorize; nil until it is first needed
}

// addOp returns a copy of op that is valid until reset.
func (s *scratchBuffers) addOp(op route.Op) *route.Op {
	s.ops = append(s.ops, op)
	return &s.ops[len(s.ops)-1]
}

func (s *scratchBuffers) reset() {
	if len(s.ops) > 0 {
		clear(s.ops)
		s.ops = s.ops[:0]
	}
}
