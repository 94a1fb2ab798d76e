package route

import (
	"encoding/binary"
	"iter"

	"kleeblatt/internal/wamp"
)

// AppendSyncTicket appends an Op.SyncTicket to a list that a worker and its cluster loop exchange.
func AppendSyncTicket(list []byte, ticket uint64) []byte {
	return binary.LittleEndian.AppendUint64(list, ticket)
}

// SyncTickets yields the tickets of a list that AppendSyncTicket has built.
func SyncTickets(list string) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for b := wamp.UnsafeBytes(list); len(b) >= 8 && yield(binary.LittleEndian.Uint64(b)); {
			b = b[8:]
		}
	}
}
