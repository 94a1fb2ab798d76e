package revocation

import (
	"errors"
	"math"

	"github.com/tinylib/msgp/msgp"
)

// Kind specifies what the id of a Key names. The values are encoded, so they must not change.
// Entries of an unknown kind are stored and passed on, but cover nothing.
type Kind uint8

const (
	User        Kind = iota + 1 // the id is an authid
	Token                       // the id is a token's jti claim, prefixed with its issuer's authid prefix
	Recheck                     // revokes nothing, but makes each node recheck a user once; see NewRecheckKey
	RecheckNode                 // has no realm, and makes the node that the id names recheck all of its sessions
)

const (
	// MaxIDBytes limits the id of a key. It is enough for any authid.
	MaxIDBytes = 512
	// maxTimeMillis prevents sums of times from overflowing.
	maxTimeMillis = 1 << 53
	// entryFieldCount is the number of encoded fields. A later version may append more.
	entryFieldCount = 5
)

// Key names a revoked user or token.
type Key struct {
	Realm string
	Kind  Kind
	ID    string // an authid or a token id, depending on Kind
}

// Entry is one revocation.
type Entry struct {
	Key
	At    int64 // a user's tokens are revoked if they were issued at or before this time
	Until int64 // when the entry expires; all tokens that it revokes have expired by then
}

// Covers reports whether the entry revokes a token that matches its key and was issued at issuedAt.
// An issuedAt of 0 means that the time is unknown; such a token is always revoked.
func (e Entry) Covers(issuedAt int64) bool {
	return e.Kind == Token || (e.Kind == User && issuedAt <= e.At)
}

// Includes reports whether merging other, an entry with the same key, would change nothing.
func (e Entry) Includes(other Entry) bool { return e.At >= other.At && e.Until >= other.Until }

// ErrMalformed is the error of ParseEntries.
var ErrMalformed = errors.New("malformed revocation entry")

// AppendEntry appends the MessagePack array [kind, realm, id, at, until].
func AppendEntry(dst []byte, e Entry) []byte {
	dst = msgp.AppendUint8(msgp.AppendArrayHeader(dst, entryFieldCount), uint8(e.Kind))
	dst = msgp.AppendString(msgp.AppendString(dst, e.Realm), e.ID)
	return msgp.AppendInt64(msgp.AppendInt64(dst, e.At), e.Until)
}

// ParseEntries decodes a sequence of entries, which do not alias b. With ErrMalformed, it returns
// those before the malformed one.
func ParseEntries(b []byte) (entries []Entry, err error) {
	for len(b) > 0 {
		var e Entry
		var ok bool
		e, b, ok = parseEntry(b)
		if !ok {
			return entries, ErrMalformed
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func parseEntry(b []byte) (e Entry, rest []byte, ok bool) {
	var errs [1 + entryFieldCount]error
	var fields uint32
	var kind uint64
	fields, b, errs[0] = msgp.ReadArrayHeaderBytes(b)
	kind, b, errs[1] = msgp.ReadUint64Bytes(b)
	e.Realm, b, errs[2] = msgp.ReadStringBytes(b)
	e.ID, b, errs[3] = msgp.ReadStringBytes(b)
	e.At, b, errs[4] = msgp.ReadInt64Bytes(b)
	e.Until, b, errs[5] = msgp.ReadInt64Bytes(b)

	err := errors.Join(errs[:]...)
	for ; err == nil && fields > entryFieldCount; fields-- {
		b, err = msgp.Skip(b)
	}

	e.Kind = Kind(kind)
	hasValidKey := kind <= math.MaxUint8 && len(e.ID) <= MaxIDBytes
	hasValidTimes := 0 <= e.At && e.At <= e.Until && e.Until <= maxTimeMillis
	ok = err == nil && fields == entryFieldCount && hasValidKey && hasValidTimes
	return e, b, ok
}
