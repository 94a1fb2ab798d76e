package route

import (
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"

	"github.com/tinylib/msgp/msgp"
)

// MaxQueryBytes limits the encoded arguments of a meta procedure, and therefore also the number of
// roles in a Query.
const MaxQueryBytes = 64 << 10

// AppendQuery encodes the fields that another node needs. New fields go at the end, for
// compatibility.
func AppendQuery(dst []byte, q *Query) []byte {
	dst = msgp.AppendUint64(dst, uint64(q.Kind))
	dst = msgp.AppendString(dst, q.Realm)
	dst = msgp.AppendUint64(dst, q.Caller)
	dst = msgp.AppendUint64(dst, q.Session)
	dst = msgp.AppendUint64(dst, q.ID)
	dst = msgp.AppendUint64(dst, uint64(q.Match))
	dst = msgp.AppendString(dst, q.URI)
	dst = msgp.AppendString(dst, q.Name)
	dst = msgp.AppendString(dst, q.Reason)
	dst = msgp.AppendString(dst, q.Message)

	filtered := uint64(0)
	if q.Filtered {
		filtered = 1
	}
	dst = msgp.AppendUint64(dst, filtered)

	dst = msgp.AppendArrayHeader(dst, uint32(len(q.Roles)))
	for _, r := range q.Roles {
		dst = msgp.AppendString(dst, r)
	}
	return dst
}

// ParseQuery decodes the output of AppendQuery. The result does not alias b.
func ParseQuery(b []byte) (*Query, error) {
	r := wire.Reader{Unread: b}
	q := &Query{
		Kind:     QueryKind(r.ReadUint(0xff)),
		Realm:    string(r.ReadText()),
		Caller:   r.ReadUint(wamp.MaxID),
		Session:  r.ReadUint(1<<64 - 1),
		ID:       r.ReadUint(1<<64 - 1),
		Match:    wamp.Match(r.ReadUint(uint64(wamp.Wildcard))),
		URI:      string(r.ReadText()),
		Name:     string(r.ReadText()),
		Reason:   string(r.ReadText()),
		Message:  string(r.ReadText()),
		Filtered: r.ReadUint(1) == 1,
	}

	for n := r.ReadArrayLength(MaxQueryBytes); n > 0 && !r.HasFailed; n-- {
		q.Roles = append(q.Roles, string(r.ReadText()))
	}
	return q, r.Err()
}
