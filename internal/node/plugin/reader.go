//go:build !slim

package plugin

import (
	"fmt"
	"math"
)

// binaryReader reads the WebAssembly binary format. After the first error, all its methods return
// zero values. The err field holds that error, with the byte offset at which it occurred.
type binaryReader struct {
	data   []byte
	offset int
	err    error
}

func (r *binaryReader) fail(format string, a ...any) {
	if r.err == nil {
		r.err = fmt.Errorf(format+", at byte %d", append(a, r.offset)...)
	}
}

func (r *binaryReader) remainingBytes() int { return len(r.data) - r.offset }

func (r *binaryReader) readByte() byte {
	if r.err != nil || r.offset >= len(r.data) {
		r.fail("unexpected end of file")
		return 0
	}
	r.offset++
	return r.data[r.offset-1]
}

// readBytes returns the next n bytes.
func (r *binaryReader) readBytes(n int) []byte {
	if r.err != nil || n < 0 || n > r.remainingBytes() {
		r.fail("unexpected end of file")
		return nil
	}
	r.offset += n
	return r.data[r.offset-n : r.offset : r.offset]
}

// readU32 reads an unsigned LEB128 number of at most 32 bits.
func (r *binaryReader) readU32() uint32 {
	var n uint32
	for shift := 0; shift < 35; shift += 7 {
		b := r.readByte()
		if shift == 28 && b > 0x0f {
			break
		}
		n |= uint32(b&0x7f) << shift
		if b < 0x80 {
			return n
		}
	}

	r.fail("integer encoding is too long")
	return 0
}

// readSizeOrIndex reads a size or an index. It caps the value below math.MaxInt32, so that the
// result is never negative on 32-bit platforms.
func (r *binaryReader) readSizeOrIndex() int { return int(min(r.readU32(), math.MaxInt32-1)) }

// skipSignedLEB128 skips a signed LEB128 number of at most maxBytes bytes. It does not validate the
// value, because wazero does that later.
func (r *binaryReader) skipSignedLEB128(maxBytes int) {
	for range maxBytes {
		if r.readByte() < 0x80 {
			return
		}
	}
	r.fail("integer encoding is too long")
}

// readVectorLength reads the length of a vector. Each element takes at least one byte, so a larger
// count is an error. This bounds allocations by a multiple of the file's size.
func (r *binaryReader) readVectorLength() int {
	n := r.readU32()
	if int64(n) > int64(r.remainingBytes()) {
		r.fail("element count %d exceeds the remaining bytes", n)
		return 0
	}
	return int(n)
}

func (r *binaryReader) readName() string { return string(r.readBytes(r.readSizeOrIndex())) }

// bytesSince returns the bytes from offset at to the current position.
func (r *binaryReader) bytesSince(at int) []byte { return r.data[at:r.offset] }

func appendU32(b []byte, n uint32) []byte {
	for n >= 0x80 {
		b = append(b, byte(n)|0x80)
		n >>= 7
	}
	return append(b, byte(n))
}

func appendName(b []byte, name string) []byte {
	return append(appendU32(b, uint32(len(name))), name...)
}
