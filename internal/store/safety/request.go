package safety

import (
	"encoding/binary"
	"time"
)

// Step is a step of a check. Nodes exchange these values.
type Step uint8

// The steps, in their order.
const (
	StepInspect Step = iota
	StepVerify
	StepCommit
)

// Request makes a node run a step, and respond with a Report.
type Request struct {
	Step      Step
	View      uint64 // the hash of the view in which the check has begun
	Exemption Exemption
}

const encodedRequestBytes = 1 + 3*8

// Encode returns the step in 1 byte, and the other numbers in 8 bytes each.
func (r Request) Encode() []byte {
	b := []byte{byte(r.Step)}
	for _, n := range [...]uint64{r.View, uint64(r.Exemption.LimitBytes), uint64(r.Exemption.Duration)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

// ParseRequest decodes the output of Encode. It ignores further bytes, which later releases may add.
func ParseRequest(b []byte) (q Request, ok bool) {
	if len(b) < encodedRequestBytes || Step(b[0]) > StepCommit {
		return q, false
	}
	number := func(i int) uint64 { return binary.BigEndian.Uint64(b[1+8*i:]) }
	return Request{Step(b[0]), number(0), Exemption{int64(number(1)), time.Duration(number(2))}}, true
}
