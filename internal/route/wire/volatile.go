package wire

// FlagVolatile in a Publish frame means that no replay buffer stores the publication, and that its
// loss causes no gap notice. The frame still has FlagInReplayBuffer if its topic is kept, because
// readers deliver only numbered publications. The flag shares its bit with a flag of calls.
const FlagVolatile = FlagMoreChunks

// IsVolatile reports whether f is a publication with FlagVolatile.
func (f *Frame) IsVolatile() bool { return f.Flags&FlagVolatile != 0 && f.Kind == Publish }

// IsVolatileHead is IsVolatile for the beginning of an encoded frame. It is false if head ends
// before the flags.
func IsVolatileHead(head []byte) bool {
	r := Reader{Unread: head}
	return r.readFrameKind() == Publish && r.readPublicationFlags()&FlagVolatile != 0 && !r.HasFailed
}

// A resuming client reports only the ids of the events that it has received. The low bits of an id
// therefore show whether the event was volatile, so that the node does not wait for its replay.
const (
	volatileIDMask = 1<<20 - 1
	volatileIDMark = 0x9e377
)

// MakeVolatile sets FlagVolatile, and marks the publication's random id.
func (f *Frame) MakeVolatile() {
	f.Flags |= FlagVolatile
	f.ID = (f.ID-1)&^volatileIDMask | volatileIDMark // the highest id is a power of two
}

// HasVolatileMark is true for the id of each volatile publication, and for one in a million others.
func HasVolatileMark(publication uint64) bool { return publication&volatileIDMask == volatileIDMark }
