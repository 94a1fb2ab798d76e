package node

import (
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

// The optional interfaces through which the transport applies its limits per session.
var (
	_ transport.Owners      = (*executor)(nil)
	_ transport.ReadRates   = (*executor)(nil)
	_ transport.Inflation   = (*executor)(nil)
	_ transport.UnreadInput = (*executor)(nil)
)

// Owner implements transport.Owners.
func (e *executor) Owner(c transport.ConnID) reserve.Owner { return e.worker.Owner(session.Conn(c)) }

// MinReadRate implements transport.ReadRates.
func (e *executor) MinReadRate(c transport.ConnID) int {
	return e.worker.MinReadRate(session.Conn(c))
}

// MessageLimit implements transport.Inflation.
func (e *executor) MessageLimit(c transport.ConnID) int {
	return e.worker.MessageLimit(session.Conn(c))
}

// Inflated implements transport.Inflation. The steps argument is how much a message grew when it
// was decompressed, in units of transport.InflationStep. Each unit counts as one more message
// against the session's rate limit.
func (e *executor) Inflated(c transport.ConnID, steps int) {
	e.Step(worker.Input{Kind: worker.InMessageDecompressed, Conn: session.Conn(c), ID: uint64(steps)})
}

// ReceivedBeforeReset implements transport.UnreadInput.
func (e *executor) ReceivedBeforeReset(c transport.ConnID, messages [][]byte, isComplete bool) {
	dropped := e.worker.QueueUnreadMessages(session.Conn(c), messages)
	if dropped > 0 || !isComplete {
		e.node.clientLog.LogUnreadMessages(dropped, e.clientOf(c))
	}
}

// ReceivedPrefix implements transport.Inflation.
func (e *executor) ReceivedPrefix(c transport.ConnID, prefix []byte) {
	e.currentConn = c
	e.messageInput.Bytes = nil
	e.Step(worker.Input{Kind: worker.InOversizedMessage, Conn: session.Conn(c), Bytes: prefix})
	e.currentConn = 0
}
