package transport

import "errors"

// Errors reported to [Handler.Closed] and [Handler.DialFailed], in addition to those of the
// operating system and gobwas/ws.
var (
	ErrMessageTooLarge = errors.New("transport: message above the limit")
	ErrWrongOpcode     = errors.New("transport: the WebSocket opcode does not fit the serializer")
	ErrNoText          = errors.New("transport: a text message is not UTF-8")
	ErrEmptyBatch      = errors.New("transport: batch without a message")
	ErrBatchFraming    = errors.New("transport: the batch is not framed as its subprotocol says")
	ErrRawSocketFrame  = errors.New("transport: RawSocket frame of a reserved type, or with reserved bits")
	ErrNoPong          = errors.New("transport: no answer to a ping")
	ErrControlFlood    = errors.New("transport: the client sends pings but does not read the answers")
	ErrReset           = errors.New("transport: reset by this side")
	ErrTimeout         = errors.New("transport: timed out")
	ErrStopped         = errors.New("transport: the loop has stopped")
)
