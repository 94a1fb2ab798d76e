package longpoll

import (
	"crypto/rand"
	"encoding/base64"
)

const (
	nodeTagBytes = 6
	secretBytes  = 18
)

// A NodeTag identifies a node in the IDs of its transports. It is random, because clients see it
// before they have logged in.
type NodeTag [nodeTagBytes]byte

func newTransportID(tag NodeTag) string {
	var id [nodeTagBytes + secretBytes]byte
	copy(id[:], tag[:])
	rand.Read(id[nodeTagBytes:])
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// nodeTagOf returns the tag in a transport's ID. A malformed ID has none.
func nodeTagOf(id string) (tag NodeTag, ok bool) {
	if len(id) != base64.RawURLEncoding.EncodedLen(nodeTagBytes+secretBytes) {
		return tag, false
	}

	decoded, err := base64.RawURLEncoding.DecodeString(id)
	copy(tag[:], decoded)
	return tag, err == nil
}
