package wire

import (
	"encoding/binary"

	"kleeblatt/broker"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"

	"github.com/tinylib/msgp/msgp"
)

// The numbers and texts of frames are msgpack. Their most frequent forms are written and read here, in line:
// a frame has a dozen of them.
const (
	fixNumEnd  = 0x80 // a number below it is its own encoding
	num64      = 0xcf // 8 octets follow: ids
	fixText    = 0xa0 // | length
	fixTextMax = 0x1f
)

func appendNum(dst []byte, v uint64) []byte {
	if v < fixNumEnd {
		return append(dst, byte(v))
	}
	return appendLong(dst, v)
}

func appendLong(dst []byte, v uint64) []byte {
	if v>>32 == 0 {
		return msgp.AppendUint64(dst, v)
	}
	return binary.BigEndian.AppendUint64(append(dst, num64), v)
}

func appendText(dst, s []byte) []byte {
	if len(s) <= fixTextMax {
		return append(append(dst, fixText|byte(len(s))), s...)
	}
	return msgp.AppendStringFromBytes(dst, s)
}

// Reader eats a frame's head from the front; bad stays set after the first thing that does not fit.
type Reader struct {
	B   []byte
	Bad bool
}

func (r *Reader) Err() error {
	if r.Bad {
		return ErrFrame
	}
	return nil
}

func (r *Reader) head() Kind {
	if len(r.B) < 2 || r.B[0] == 0 || r.B[0] > Protocol {
		r.Bad, r.B = true, nil
		return 0
	}
	k := Kind(r.B[1])
	r.B = r.B[2:]
	return k
}

func (r *Reader) Num(limit uint64) uint64 {
	if len(r.B) > 0 && r.B[0] < fixNumEnd && uint64(r.B[0]) <= limit {
		v := r.B[0]
		r.B = r.B[1:]
		return uint64(v)
	}
	return r.long(limit)
}

func (r *Reader) long(limit uint64) uint64 {
	var v uint64
	var err error
	rest := r.B
	if len(rest) >= 9 && rest[0] == num64 {
		v, rest = binary.BigEndian.Uint64(rest[1:]), rest[9:]
	} else {
		v, rest, err = msgp.ReadUint64Bytes(rest)
	}
	if err != nil || v > limit {
		r.Bad, r.B = true, nil
		return 0
	}
	r.B = rest
	return v
}

func (r *Reader) Text() []byte {
	if len(r.B) > 0 && r.B[0]&^fixTextMax == fixText {
		if end := 1 + int(r.B[0]&fixTextMax); end <= len(r.B) {
			v := r.B[1:end]
			r.B = r.B[end:]
			return v
		}
	}
	return r.take(msgp.ReadStringZC(r.B))
}

func (r *Reader) octets() []byte { return r.take(msgp.ReadBytesZC(r.B)) }

func (r *Reader) take(v, rest []byte, err error) []byte {
	if err != nil {
		r.Bad, r.B = true, nil
		return nil
	}
	r.B = rest
	return v
}

func (r *Reader) identity(i *Identity) {
	i.Session = r.Num(wamp.MaxID)
	i.AuthID, i.AuthRole = r.Text(), r.Text()
	i.Trust = uint32(r.Num(TrustMax + 1))
}

func (r *Reader) Count(limit int) int {
	n, rest, err := msgp.ReadArrayHeaderBytes(r.B)
	if err != nil || n > uint32(limit) || int(n) > len(rest) {
		r.Bad, r.B = true, nil
		return 0
	}
	r.B = rest
	return int(n)
}

func (r *Reader) IDs(dst []uint64, limit int) []uint64 {
	for n := r.Count(limit); n > 0 && !r.Bad; n-- {
		dst = append(dst, r.Num(1<<64-1))
	}
	return dst
}

func (r *Reader) texts(dst [][]byte) [][]byte {
	for n := r.Count(filterItemsMax); n > 0 && !r.Bad; n-- {
		dst = append(dst, r.Text())
	}
	return dst
}

func (r *Reader) filter(f *broker.Filter) {
	f.Has = broker.Lists(r.Num(0xff))
	f.Exclude = r.IDs(f.Exclude[:0], filterItemsMax)
	f.Eligible = r.IDs(f.Eligible[:0], filterItemsMax)
	for _, l := range textLists(f) {
		*l = r.texts((*l)[:0])
	}
}

func (r *Reader) payload(f *Frame) {
	f.Serializer = wamp.Serializer(r.Num(wamp.SerializerBound - 1))
	f.Pass = codec.Pass{}
	if f.Flags&flagPass != 0 {
		f.Pass = codec.Pass{N: uint8(r.Num(0xff)), Raw: r.octets()}
		if f.Pass.N == 0 || len(f.Pass.Raw) == 0 || len(f.Pass.Raw) > codec.PassBytesMax {
			r.Bad = true
		}
	}
	n := r.Num(2)
	if f.Serializer == 0 || (n == 0) != (len(r.B) == 0) {
		r.Bad = true
	}
	f.Payload = codec.Payload{N: uint8(n), Raw: r.B}
}

// TrustMax bounds trust levels.
const TrustMax = 1<<31 - 1
