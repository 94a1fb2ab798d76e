//go:build !slim

package plugin

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// appendMsgPack appends a decoded JSON or YAML value, or a byte slice, as MessagePack.
func appendMsgPack(b []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return append(b, 0xc0)
	case bool:
		if v {
			return append(b, 0xc3)
		}
		return append(b, 0xc2)
	case string:
		return append(appendMsgPackHeader(b, len(v), 0xa0, 31, 0xd9), v...)
	case []byte:
		return append(appendMsgPackHeader(b, len(v), 0, -1, 0xc4), v...)
	case json.Number:
		if n, err := strconv.ParseInt(v.String(), 10, 64); err == nil {
			return appendMsgPack(b, n)
		}
		if n, err := strconv.ParseUint(v.String(), 10, 64); err == nil {
			return appendMsgPack(b, n)
		}
		f, _ := v.Float64()
		return appendMsgPack(b, f)
	case int:
		return appendMsgPack(b, int64(v))
	case int64:
		switch {
		case v >= 0:
			return appendMsgPack(b, uint64(v))
		case v >= -32:
			return append(b, byte(v))
		}
		return binary.BigEndian.AppendUint64(append(b, 0xd3), uint64(v))
	case uint64:
		switch {
		case v < 128:
			return append(b, byte(v))
		case v <= math.MaxUint16:
			return binary.BigEndian.AppendUint16(append(b, 0xcd), uint16(v))
		}
		return binary.BigEndian.AppendUint64(append(b, 0xcf), v)
	case float64:
		return binary.BigEndian.AppendUint64(append(b, 0xcb), math.Float64bits(v))
	case []any:
		b = appendMsgPackHeader(b, len(v), 0x90, 15, 0xdb)
		for _, e := range v {
			b = appendMsgPack(b, e)
		}
		return b
	case map[string]any:
		b = appendMsgPackHeader(b, len(v), 0x80, 15, 0xdd)
		for _, k := range slices.Sorted(maps.Keys(v)) {
			b = appendMsgPack(appendMsgPack(b, k), v[k])
		}
		return b
	}
	return appendMsgPack(b, fmt.Sprint(value)) // other types, such as YAML timestamps, become strings
}

// appendMsgPackHeader appends the MessagePack type and length n of a value. A length up to
// maxFixLength uses the one-byte "fix" format, whose type bits are fixType. Longer values use the
// type bytes kind, kind+1 and kind+2, with a length field of 1, 2 and 4 bytes. Arrays and maps have
// no format with a 1-byte length field.
func appendMsgPackHeader(b []byte, n int, fixType byte, maxFixLength int, kind byte) []byte {
	switch list := kind == 0xdb || kind == 0xdd; {
	case n <= maxFixLength:
		return append(b, fixType|byte(n))
	case n <= math.MaxUint8 && !list:
		return append(b, kind, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, kind+1), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(b, kind+2), uint32(n))
}

// formatMsgPack formats MessagePack values as JSON, separated by spaces. Binary values have the
// form <6f6b>.
func formatMsgPack(b []byte) string {
	var out strings.Builder
	s := msgpackFormatter{binaryReader{data: b}, &out}
	for s.err == nil && s.remainingBytes() > 0 {
		if out.Len() > 0 {
			out.WriteByte(' ')
		}
		s.formatValue(0)
	}

	if s.err != nil {
		fmt.Fprintf(&out, "(invalid MessagePack: %x)", b)
	}
	return out.String()
}

type msgpackFormatter struct {
	binaryReader
	output *strings.Builder
}

// readUint reads an unsigned number of n bytes.
func (f *msgpackFormatter) readUint(n int) (v uint64) {
	for _, b := range f.readBytes(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

const maxMsgPackDepth = 100

func (f *msgpackFormatter) formatValue(depth int) {
	if depth > maxMsgPackDepth {
		f.fail("nested too deeply")
	}

	k := f.readByte()
	switch {
	case f.err != nil:
		return
	case k < 0x80:
		fmt.Fprint(f.output, k)
	case k < 0x90:
		f.formatArrayOrMap("{}", int(k&15), depth)
	case k < 0xa0:
		f.formatArrayOrMap("[]", int(k&15), depth)
	case k < 0xc0:
		f.formatString(int(k & 31))
	case k == 0xc0:
		f.output.WriteString("null")
	case k == 0xc2, k == 0xc3:
		fmt.Fprint(f.output, k == 0xc3)
	case k >= 0xc4 && k <= 0xc6:
		fmt.Fprintf(f.output, "<%x>", f.readBytes(int(f.readUint(1<<(k-0xc4)))))
	case k == 0xca:
		fmt.Fprint(f.output, math.Float32frombits(uint32(f.readUint(4))))
	case k == 0xcb:
		fmt.Fprint(f.output, math.Float64frombits(f.readUint(8)))
	case k >= 0xcc && k <= 0xcf:
		fmt.Fprint(f.output, f.readUint(1<<(k-0xcc)))
	case k >= 0xd0 && k <= 0xd3:
		signExtendShift := 64 - 8<<(k-0xd0)
		fmt.Fprint(f.output, int64(f.readUint(1<<(k-0xd0))<<signExtendShift)>>signExtendShift)
	case k >= 0xd9 && k <= 0xdb:
		f.formatString(int(f.readUint(1 << (k - 0xd9))))
	case k == 0xdc, k == 0xdd:
		f.formatArrayOrMap("[]", int(f.readUint(2<<(k-0xdc))), depth)
	case k == 0xde, k == 0xdf:
		f.formatArrayOrMap("{}", int(f.readUint(2<<(k-0xde))), depth)
	case k >= 0xe0:
		fmt.Fprint(f.output, int8(k))
	default: // MessagePack extension types are not supported
		f.fail("0x%x", k)
	}
}

func (f *msgpackFormatter) formatString(n int) {
	quoted, _ := json.Marshal(string(f.readBytes(n)))
	f.output.Write(quoted)
}

// formatArrayOrMap writes an array or a map.
func (f *msgpackFormatter) formatArrayOrMap(brackets string, n, depth int) {
	f.output.WriteByte(brackets[0])
	for i := 0; i < n && f.err == nil; i++ {
		if i > 0 {
			f.output.WriteByte(',')
		}
		f.formatValue(depth + 1)
		if brackets == "{}" {
			f.output.WriteByte(':')
			f.formatValue(depth + 1)
		}
	}
	f.output.WriteByte(brackets[1])
}
