package codec

import (
	"slices"

	"kleeblatt/internal/wamp"
)

// LowerMessageLimit returns a WELCOME that announces at most maxBytes as x_limits.message, for a
// transport with a limit of its own. It leaves all other bytes as they are.
func LowerMessageLimit(s wamp.Serializer, welcome []byte, maxBytes uint64) []byte {
	var r valueReader
	r.startReading(s, welcome)
	elements := r.beginList()
	for range 2 { // the message type and the session ID
		r.nextEntry(&elements)
		r.readUint()
	}
	if !r.nextEntry(&elements) || !r.seekKey(wamp.DetailLimits) || !r.seekKey("message") {
		return welcome
	}

	start := r.offset
	if r.readUint() <= maxBytes || !r.ok() {
		return welcome
	}
	return append(appendUint(slices.Clone(welcome[:start]), s, maxBytes), welcome[r.offset:]...)
}

// seekKey enters a dict and advances to the value of a key. It reports whether the key exists.
func (r *valueReader) seekKey(key string) bool {
	for it := r.beginDict(); r.ok() && r.nextEntry(&it); {
		if string(r.readKey()) == key {
			return true
		}
		r.validateAndSkipValue(1)
	}
	return false
}
