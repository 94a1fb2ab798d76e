package crdt

import (
	"errors"
	"math"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// DeltaOpsMax is the maximum number of operations in a delta. An encoded operation takes at least 2
// bytes, so a 64 KiB frame cannot hold more.
const DeltaOpsMax = 1 << 15

// ErrWire is returned when the input is not a valid encoding.
var ErrWire = errors.New("crdt: malformed encoding")

// Delta is a contiguous range of changes to a [Part]. Ops holds the changes with the versions
// From+1 through To().
type Delta struct {
	Incarnation Incarnation // the incarnation of the node that made the changes
	From        uint64
	Ops         []Op
}

// To returns the version of a [Part] after d has been applied.
func (d *Delta) To() uint64 { return d.From + uint64(len(d.Ops)) }

// maxEncodedOpBytes returns an upper bound on the encoded size of an op.
func maxEncodedOpBytes(op Op) int { return len(op.Element) + 6 }

// maxEncodedEntryBytes returns an upper bound on the encoded size of an entry.
func maxEncodedEntryBytes(e Entry) int { return len(e.Element) + 14 }

// AppendIncarnation appends the encoding of l to dst: the epoch and the nonce as MessagePack
// integers.
func AppendIncarnation(dst []byte, l Incarnation) []byte {
	dst = msgp.AppendUint64(dst, l.Epoch)
	return msgp.AppendUint64(dst, l.Nonce)
}

// ReadIncarnation decodes an Incarnation from the start of b and returns the remaining bytes.
func ReadIncarnation(b []byte) (l Incarnation, rest []byte, err error) {
	l.Epoch, b, err = readUint(b)
	if err != nil {
		return Incarnation{}, nil, err
	}
	l.Nonce, b, err = readUint(b)
	if err != nil {
		return Incarnation{}, nil, err
	}
	return l, b, nil
}

// AppendDelta appends the MessagePack encoding of d to dst: Incarnation, From and an array of
// elements. An added element is encoded as a string and a removed element as a binary value.
func AppendDelta(dst []byte, d *Delta) []byte {
	dst = AppendIncarnation(dst, d.Incarnation)
	dst = msgp.AppendUint64(dst, d.From)

	dst = msgp.AppendArrayHeader(dst, uint32(len(d.Ops)))
	for _, op := range d.Ops {
		if op.Add {
			dst = msgp.AppendString(dst, op.Element)
		} else {
			dst = msgp.AppendBytesHeader(dst, uint32(len(op.Element)))
			dst = append(dst, op.Element...)
		}
	}
	return dst
}

// ReadDelta decodes a delta from the start of b and returns the remaining bytes. The elements do
// not alias b. It returns [ErrWire] if the input is malformed.
func ReadDelta(b []byte) (d Delta, rest []byte, err error) {
	d.Incarnation, b, err = ReadIncarnation(b)
	if err != nil {
		return Delta{}, nil, err
	}
	d.From, b, err = readUint(b)
	if err != nil {
		return Delta{}, nil, err
	}

	n, b, err := readArrayLength(b, DeltaOpsMax)
	if err != nil || d.From > math.MaxInt64 {
		return Delta{}, nil, ErrWire
	}

	d.Ops = make([]Op, 0, n)
	for range n {
		var op Op
		op, b, err = readOp(b)
		if err != nil {
			return Delta{}, nil, err
		}
		d.Ops = append(d.Ops, op)
	}
	return d, b, nil
}

func readOp(b []byte) (op Op, rest []byte, err error) {
	var e []byte
	switch msgp.NextType(b) {
	case msgp.StrType:
		op.Add = true
		e, b, err = msgp.ReadStringZC(b)
	case msgp.BinType:
		e, b, err = msgp.ReadBytesZC(b)
	default:
		return Op{}, nil, ErrWire
	}
	if err != nil || len(e) > ElementBytesMax {
		return Op{}, nil, ErrWire
	}

	op.Element = string(e)
	return op, b, nil
}

// AppendEntries appends the encoding of entries to dst: a MessagePack array header with the number
// of entries, followed by the element and the counter of each.
func AppendEntries(dst []byte, entries []Entry) []byte {
	dst = msgp.AppendArrayHeader(dst, uint32(len(entries)))
	for _, e := range entries {
		dst = msgp.AppendString(dst, e.Element)
		dst = msgp.AppendUint64(dst, e.Counter)
	}
	return dst
}

// ReadEntries decodes the output of [AppendEntries], appends the entries to dst and returns the
// remaining bytes. The elements do not alias b. It returns [ErrWire] if the input is malformed.
func ReadEntries(b []byte, dst []Entry) (entries []Entry, rest []byte, err error) {
	n, b, err := readArrayLength(b, DeltaOpsMax)
	if err != nil {
		return dst, nil, err
	}

	dst = slices.Grow(dst, n)
	for range n {
		var element []byte
		element, b, err = msgp.ReadStringZC(b)
		if err != nil || len(element) > ElementBytesMax {
			return dst, nil, ErrWire
		}

		e := Entry{Element: string(element)}
		e.Counter, b, err = readUint(b)
		if err != nil {
			return dst, nil, err
		}
		dst = append(dst, e)
	}
	return dst, b, nil
}

// readArrayLength reads an array header. It rejects a count above limit or above the number of
// remaining bytes, so an announced length alone cannot cause a large allocation.
func readArrayLength(b []byte, limit int) (n int, rest []byte, err error) {
	count, b, err := msgp.ReadArrayHeaderBytes(b)
	if err != nil || int64(count) > int64(limit) || int64(count) > int64(len(b)) {
		return 0, nil, ErrWire
	}
	return int(count), b, nil
}

func readUint(b []byte) (uint64, []byte, error) {
	n, b, err := msgp.ReadUint64Bytes(b)
	if err != nil {
		return 0, nil, ErrWire
	}
	return n, b, nil
}
