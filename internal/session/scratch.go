package session

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// ScratchBuffers is memory that steps reuse, so that they do not allocate.
type ScratchBuffers struct {
	RequestFrame     wire.Frame // a frame that is built for a publisher or caller
	ReplyFrame       wire.Frame // a frame that is built to go back to a caller or sender
	ReceivedFrame    wire.Frame // the frame that was received from another worker
	RefusedCallFrame wire.Frame // a call that a callee's worker has returned
	ReparsedFrame    wire.Frame // a stored frame, such as a testament or a delayed event, parsed again

	ops           []route.Op // the operations that the step's effects point to
	ElementBuffer []byte     // a table element that is being encoded
	effectsCopy   []Effect   // a copy of the step's effects, used by announceLargeMessages and HoldOutput

	// a retained event; it has its own frame because it may be sent while another frame is being
	// delivered
	RetainedEventFrame wire.Frame
}

// addOp returns a copy of op that is valid until reset.
func (s *ScratchBuffers) addOp(op route.Op) *route.Op {
	s.ops = append(s.ops, op)
	return &s.ops[len(s.ops)-1]
}

func (s *ScratchBuffers) reset() {
	if len(s.ops) > 0 {
		clear(s.ops)
		s.ops = s.ops[:0]
	}
}
