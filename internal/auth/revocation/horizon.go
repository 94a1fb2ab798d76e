package revocation

import (
	"maps"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// Horizon holds the times since which a set has all revocations. An earlier revocation may have
// been lost, so a token from before that time may be revoked. The zero value lacks no revocation.
// A Horizon is immutable.
type Horizon struct {
	All int64 // the time for all realms
	// ByScope holds earlier times for the realms whose revocations were on a disk. Its keys are
	// defined by route.Policy.RevocationScope. Only a disk contributes a key, and only while its
	// time precedes All, so the configurations of the nodes limit the size.
	ByScope map[string]int64
}

// NoHorizon is the value of Horizon.All for a disk, which covers only the realms of its scopes.
const NoHorizon = maxTimeMillis

// Of returns the time for the realms of a scope.
func (h Horizon) Of(scope string) int64 {
	if since, found := h.ByScope[scope]; found {
		return min(since, h.All)
	}
	return h.All
}

// Earliest returns the horizon of a set that has merged two sets with the horizons h and other.
func (h Horizon) Earliest(other Horizon) Horizon {
	merged := Horizon{All: min(h.All, other.All), ByScope: map[string]int64{}}
	for _, byScope := range [...]map[string]int64{h.ByScope, other.ByScope} {
		for scope, since := range byScope {
			if since < merged.Of(scope) {
				merged.ByScope[scope] = since
			}
		}
	}
	return merged
}

// Includes reports whether no time of other is earlier than that of h.
func (h Horizon) Includes(other Horizon) bool {
	for scope, since := range other.ByScope {
		if since < h.Of(scope) {
			return false
		}
	}
	return h.All <= other.All
}

// PrecedesHorizon reports whether a token was issued before a time of a Horizon. issuedAt is 0 if
// it is unknown.
func PrecedesHorizon(issuedAt, horizon int64) bool {
	if issuedAt == 0 {
		return false // the issuer's new tokens would be refused too, and for good
	}

	// An issuer that counts whole seconds may have signed the token at the end of that second.
	if issuedAt%1000 == 0 {
		issuedAt += 999
	}
	return issuedAt < horizon
}

// AppendHorizon appends two MessagePack values: All, and the map ByScope. A later version may
// append more.
func AppendHorizon(dst []byte, h Horizon) []byte {
	dst = msgp.AppendInt64(dst, h.All)
	dst = msgp.AppendMapHeader(dst, uint32(len(h.ByScope)))
	for _, scope := range slices.Sorted(maps.Keys(h.ByScope)) {
		dst = msgp.AppendString(dst, scope)
		dst = msgp.AppendInt64(dst, h.ByScope[scope])
	}
	return dst
}

// ParseHorizon decodes the output of AppendHorizon. The result does not alias b. It is unusable
// unless ok is true.
func ParseHorizon(b []byte) (h Horizon, ok bool) {
	all, b, err := msgp.ReadInt64Bytes(b)
	if err != nil {
		return h, false
	}
	count, b, err := msgp.ReadMapHeaderBytes(b)

	h = Horizon{All: all, ByScope: map[string]int64{}}
	for ; err == nil && count > 0; count-- {
		var scope string
		scope, b, err = msgp.ReadStringBytes(b)
		if err == nil {
			h.ByScope[scope], b, err = msgp.ReadInt64Bytes(b)
		}
	}
	return h, err == nil
}
