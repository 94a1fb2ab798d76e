package wire

// A frame's first byte is its format. It is part of stored frames, and of the digests that nodes
// compare, so the value for a given frame must never change.
const (
	formatPlain     = 1
	formatSequenced = 3 // the frame has one of the flags above plainFlags, or concerns the event store
	latestFormat    = 4

	plainFlags = FlagTombstone<<1 - 1
)

func formatOf(kind Kind, flags uint16) uint8 {
	if kind == EventStoreMessage || flags > plainFlags {
		return formatSequenced
	}
	return formatPlain
}

// IsSequenced reports whether a frame is a numbered publication or a message between event stores.
func IsSequenced(frame []byte) bool { return frame[0] >= formatSequenced }
