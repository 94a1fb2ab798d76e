package wire

import (
	"encoding/binary"
	"math"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"github.com/tinylib/msgp/msgp"
)

// The numbers and strings in frames are MessagePack. Their most common forms are encoded and
// decoded inline, without the library, because each frame has about a dozen of them.
const (
	msgpackFixintLimit  = 0x80 // in MessagePack, a number below this value is encoded as a single byte
	msgpackUint8Prefix  = 0xcc
	msgpackUint16Prefix = 0xcd
	msgpackUint32Prefix = 0xce
	msgpackUint64Prefix = 0xcf // the MessagePack prefix of a uint64, the usual form of an id
	msgpackFixstrPrefix = 0xa0 // the MessagePack prefix of a short string, which is ORed with its length
	maxFixstrBytes      = 0x1f
)

func appendUint(dst []byte, v uint64) []byte {
	switch {
	case v < msgpackFixintLimit:
		return append(dst, byte(v))
	case v > math.MaxUint32:
		return binary.BigEndian.AppendUint64(append(dst, msgpackUint64Prefix), v)
	case v > math.MaxUint16:
		return binary.BigEndian.AppendUint32(append(dst, msgpackUint32Prefix), uint32(v))
	case v > math.MaxUint8:
		return append(dst, msgpackUint16Prefix, byte(v>>8), byte(v))
	}
	return append(dst, msgpackUint8Prefix, byte(v))
}

// UnusedUintBytes returns by how many bytes the encoding of v is shorter than that of the largest
// number.
func UnusedUintBytes(v uint64) int {
	var buf [msgp.Uint64Size]byte
	return len(buf) - len(appendUint(buf[:0], v))
}

func appendText(dst, s []byte) []byte {
	if len(s) <= maxFixstrBytes {
		return append(append(dst, msgpackFixstrPrefix|byte(len(s))), s...)
	}
	return msgp.AppendStringFromBytes(dst, s)
}

// Reader decodes MessagePack values from the front of Unread. The first invalid value sets
// HasFailed, which stays set, so a caller can check for errors once at the end.
type Reader struct {
	Unread    []byte
	HasFailed bool
}

// Err returns ErrFrame if any value was invalid.
func (r *Reader) Err() error {
	if r.HasFailed {
		return ErrFrame
	}
	return nil
}

func (r *Reader) readFrameKind() Kind {
	if len(r.Unread) < 2 || r.Unread[0] == 0 || r.Unread[0] > latestFormat {
		r.HasFailed = true
		r.Unread = nil
		return 0
	}
	k := Kind(r.Unread[1])
	r.Unread = r.Unread[2:]
	return k
}

// ReadUint reads an unsigned number that is at most limit.
func (r *Reader) ReadUint(limit uint64) uint64 {
	if len(r.Unread) > 0 && r.Unread[0] < msgpackFixintLimit && uint64(r.Unread[0]) <= limit {
		v := r.Unread[0]
		r.Unread = r.Unread[1:]
		return uint64(v)
	}
	return r.readMultiByteUint(limit)
}

func (r *Reader) readMultiByteUint(limit uint64) uint64 {
	var v uint64
	var err error
	rest := r.Unread
	switch {
	case len(rest) >= 9 && rest[0] == msgpackUint64Prefix:
		v = binary.BigEndian.Uint64(rest[1:])
		rest = rest[9:]
	case len(rest) >= 5 && rest[0] == msgpackUint32Prefix:
		v = uint64(binary.BigEndian.Uint32(rest[1:]))
		rest = rest[5:]
	case len(rest) >= 3 && rest[0] == msgpackUint16Prefix:
		v = uint64(binary.BigEndian.Uint16(rest[1:]))
		rest = rest[3:]
	default:
		v, rest, err = msgp.ReadUint64Bytes(rest)
	}
	if err != nil || v > limit {
		r.HasFailed = true
		r.Unread = nil
		return 0
	}

	r.Unread = rest
	return v
}

// ReadText reads a string. The result aliases the input.
func (r *Reader) ReadText() []byte {
	if len(r.Unread) > 0 && r.Unread[0]&^maxFixstrBytes == msgpackFixstrPrefix {
		if end := 1 + int(r.Unread[0]&maxFixstrBytes); end <= len(r.Unread) {
			v := r.Unread[1:end]
			r.Unread = r.Unread[end:]
			return v
		}
	}
	return r.advanceOrFail(msgp.ReadStringZC(r.Unread))
}

func (r *Reader) readBinary() []byte { return r.advanceOrFail(msgp.ReadBytesZC(r.Unread)) }

func (r *Reader) advanceOrFail(v, rest []byte, err error) []byte {
	if err != nil {
		r.HasFailed = true
		r.Unread = nil
		return nil
	}
	r.Unread = rest
	return v
}

func (r *Reader) readIdentity(i *Identity) {
	i.Session = r.ReadUint(wamp.MaxID)
	i.AuthID = r.ReadText()
	i.AuthRole = r.ReadText()
	i.Trust = uint32(r.ReadUint(MaxTrustLevel + 1))
}

// ReadArrayLength reads the length of an array with at most limit items.
func (r *Reader) ReadArrayLength(limit int) int {
	n, rest, err := msgp.ReadArrayHeaderBytes(r.Unread)
	if err != nil || n > uint32(limit) || int(n) > len(rest) {
		r.HasFailed = true
		r.Unread = nil
		return 0
	}
	r.Unread = rest
	return int(n)
}

// ReadIDs reads an array of at most limit numbers, and appends them to dst.
func (r *Reader) ReadIDs(dst []uint64, limit int) []uint64 {
	for n := r.ReadArrayLength(limit); n > 0 && !r.HasFailed; n-- {
		dst = append(dst, r.ReadUint(1<<64-1))
	}
	return dst
}

func (r *Reader) readTexts(dst [][]byte) [][]byte {
	for n := r.ReadArrayLength(maxFilterItems); n > 0 && !r.HasFailed; n-- {
		dst = append(dst, r.ReadText())
	}
	return dst
}

func (r *Reader) readFilter(f *Frame) {
	filter := &f.Filter
	filter.Has = topics.Lists(r.ReadUint(0xff))
	filter.Exclude = r.ReadIDs(filter.Exclude[:0], maxFilterItems)
	filter.Eligible = r.ReadIDs(filter.Eligible[:0], maxFilterItems)
	filter.ExcludeAuthID = r.readTexts(filter.ExcludeAuthID[:0])
	r.readRolesAndVersion(f)
	filter.EligibleAuthID = r.readTexts(filter.EligibleAuthID[:0])
	filter.EligibleAuthRole = r.readTexts(filter.EligibleAuthRole[:0])
}

func (r *Reader) readPayload(f *Frame) {
	f.Serializer = wamp.Serializer(r.ReadUint(wamp.SerializerBound - 1))
	f.Pass = codec.Passthrough{}
	if f.Flags&flagPassthruOptions != 0 {
		f.Pass = codec.Passthrough{N: uint8(r.ReadUint(0xff)), Raw: r.readBinary()}
		if f.Pass.N == 0 || len(f.Pass.Raw) == 0 || len(f.Pass.Raw) > codec.MaxPassthroughBytes {
			r.HasFailed = true
		}
	}

	n := r.ReadUint(2)
	if f.Serializer == 0 || (n == 0) != (len(r.Unread) == 0) {
		r.HasFailed = true
	}
	f.Payload = codec.Payload{N: uint8(n), Raw: r.Unread}
}

// MaxTrustLevel is the highest trust level.
const MaxTrustLevel = 1<<31 - 1
