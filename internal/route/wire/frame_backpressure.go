package wire

import "kleeblatt/internal/wamp"

// FlagTransferOnly in a Backpressure frame restricts the pause to a publisher that has recently
// served only one topic, because the subscriber reads too slowly for a live feed.
const FlagTransferOnly uint16 = 1

// FlagInBurst in a Backpressure frame reports that a burst has congested the subscriber. In a
// publication, it reports that the publisher continues that burst. It shares its bit with a flag of
// calls.
const FlagInBurst = FlagProgress

// appendPausingSubscriber completes a Backpressure frame that names no call. If the frame is for a
// publisher, Frame.From is the subscriber.
func appendPausingSubscriber(dst []byte, f *Frame) []byte {
	if f.From.Session == 0 {
		return dst
	}

	dst = appendUint(dst, 0) // Frame.Call
	dst = appendUint(dst, uint64(f.Flags))
	dst = appendUint(dst, f.From.Session)
	return appendText(dst, f.From.AuthID)
}

func (r *Reader) readPausingSubscriber(f *Frame) {
	f.Flags = 0
	f.From = Identity{}
	if f.Call != 0 || len(r.Unread) == 0 {
		return
	}

	flags := uint16(r.ReadUint(0xffff))
	subscriber := Identity{Session: r.ReadUint(wamp.MaxID), AuthID: r.ReadText()}
	if subscriber.Session != 0 {
		f.Flags = flags
		f.From = subscriber
	}
}
