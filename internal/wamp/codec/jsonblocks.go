//go:build amd64 && !purego

package codec

import (
	"math/bits"
	"unicode/utf8"

	"golang.org/x/sys/cpu"
)

// This file validates JSON payloads in blocks of 64 bytes, using masks with one bit per byte, as
// simdjson does (Langdale and Lemire, "Parsing Gigabytes of JSON per Second"). The masks check
// strings, keys, colons and commas without branching. Only brackets, numbers, literals and escapes
// are visited one by one. Any value that this fast path does not accept goes to validateJSONValue,
// which reports all errors.

const (
	jsonBlockBytes = 64
	// maxBlocksPerScan is the maximum number of blocks that one call of scanBlocks processes.
	maxBlocksPerScan = 32
	// minBlockwiseBytes is the smallest JSON payload that is validated in blocks. For shorter ones,
	// validateJSONValue is faster.
	minBlockwiseBytes = 4 * jsonBlockBytes
)

var cpuSupportsBlockScan = cpu.X86.HasAVX2 && cpu.X86.HasBMI1 && cpu.X86.HasBMI2 && cpu.X86.HasPCLMULQDQ

// blockScan is the state of scanBlocks. Bit i of a mask describes byte i of a block.
//
//lint:ignore U1000 most fields are used only in assembly
type blockScan struct {
	// stack has one bit for each open container, below a leading 1 bit that marks the bottom. The
	// innermost container is the lowest bit, which is 1 for a dict and 0 for a list.
	stack uint64
	// inString, inKey and escaped record whether the next block starts inside a string, inside a
	// dict key, or after an escaping backslash. inString and inKey are all ones or 0, and escaped
	// is 1 or 0.
	inString, inKey, escaped uint64
	// These masks mark the bytes of the previous block by their role in the JSON syntax. The
	// highest bit of each mask describes that block's last byte, which determines what the next
	// block may start with.
	opener, beforeItem, beforeKey, keyEnd, scalar uint64

	control uint64 // the mask of the control characters in the current block
	high    uint64 // non-zero once a byte above 0x7f has been seen
	escapes uint64 // non-zero once the current call of scanBlocks has seen a backslash

	// For each block that the last call of scanBlocks processed, scalarStarts marks the first byte
	// of each number or literal, and escapeStarts that of each escape sequence. The caller of
	// scanBlocks must validate those values and escapes.
	scalarStarts, escapeStarts [maxBlocksPerScan]uint64
}

// scanBlocks validates the structure of the next n blocks of a JSON list or dict, where 0 < n <=
// maxBlocksPerScan. It returns the number of bytes that belong to the value, or 0 if the value is
// invalid or not supported by this fast path. The value is complete when s.stack is 1. It does not
// clear s.escapeStarts for blocks without escapes.
//
//go:noescape
func scanBlocks(s *blockScan, text *byte, n int) int

// validateJSONPayloadValue validates the Arguments or ArgumentsKw at b[i] as validateJSONValue
// does, but first tries the AVX2 fast path on long input.
func validateJSONPayloadValue(b []byte, i int) (int, string) {
	if suitsBlockScan(b, i) {
		if n := compactJSONLen(b[i:]); n > 0 {
			return i + n, ""
		}
	}
	return validateJSONValue(b, i, 0)
}

func suitsBlockScan(b []byte, i int) bool {
	return len(b)-i >= minBlockwiseBytes && cpuSupportsBlockScan && b[i]|0x20 == '{' && b[i+1] != b[i]+2
}

// SkipCompactJSON returns the length of the list or dict with which text starts, if the fast path
// finds that it is valid and has no white space outside its strings. Otherwise it returns 0.
func SkipCompactJSON(text []byte) int {
	if !suitsBlockScan(text, 0) {
		return 0
	}
	return compactJSONLen(text)
}

// compactJSONLen returns the length of the list or dict whose opening bracket is b[0]. It returns 0
// if the value is invalid, has white space outside its strings, or is nested more than 63 levels
// deep.
func compactJSONLen(b []byte) int {
	var s blockScan
	s.stack = 1
	s.beforeItem = 1 << 63

	at := 0
	for at == 0 || s.stack != 1 {
		var n int
		if blocks := min((len(b)-at)/jsonBlockBytes, maxBlocksPerScan); blocks > 0 {
			n = scanBlocks(&s, &b[at], blocks)
		} else {
			// The zero padding is invalid JSON, so a value that the input does not close is
			// rejected.
			var last [jsonBlockBytes]byte
			copy(last[:], b[at:])
			n = scanBlocks(&s, &last[0], 1)
		}
		if n == 0 {
			return 0
		}

		blocks := (n + jsonBlockBytes - 1) / jsonBlockBytes
		if !allJSONScalarsValid(b[at:], s.scalarStarts[:blocks]) {
			return 0
		}

		if s.escapes != 0 {
			for k, mask := range s.escapeStarts[:blocks] {
				for ; mask != 0; mask &= mask - 1 {
					if i := k*jsonBlockBytes + bits.TrailingZeros64(mask); i < n && jsonEscapeLen(b[at+i:]) == 0 {
						return 0
					}
				}
			}
			s.escapes = 0
			s.escapeStarts = [maxBlocksPerScan]uint64{}
		}

		at += n
	}

	if s.high != 0 && !utf8.Valid(b[:at]) {
		return 0
	}
	return at
}

// allJSONScalarsValid reports whether a valid JSON number or literal, followed by a comma or a
// closing bracket, starts at each offset of b whose bit is set in the masks of its blocks. For
// speed, it checks literals and numbers without an exponent inline.
func allJSONScalarsValid(b []byte, startsByBlock []uint64) bool {
	b = b[:len(b):len(b)]
	for block, starts := range startsByBlock {
		for ; starts != 0; starts &= starts - 1 {
			start := block*jsonBlockBytes + bits.TrailingZeros64(starts)
			i := start
			if b[i] == '-' {
				i++
			}

			switch {
			case uint(i) < uint(len(b)) && isDigit(b[i]):
				i++
				if b[i-1] != '0' {
					i = skipJSONDigits(b, i)
				}
				if i < len(b)-1 && b[i] == '.' && isDigit(b[i+1]) {
					i = skipJSONDigits(b, i+2)
				}
			case len(b)-start <= len("false"):
				i = len(b)
			case string(b[start:start+4]) == "true" || string(b[start:start+4]) == "null":
				i += 4
			case string(b[start:start+5]) == "false":
				i += 5
			default:
				return false
			}

			if !isScalarTerminatorAt(b, i) && !isValidJSONScalarAt(b, start) {
				return false
			}
		}
	}
	return true
}

// isValidJSONScalarAt is the check of allJSONScalarsValid for any scalar.
func isValidJSONScalarAt(b []byte, start int) bool {
	var end int
	var reason string
	if b[start] <= '9' {
		end, _, reason = scanJSONNumber(b, start)
	} else {
		_, _, end, reason = parseJSONLiteral(b, start)
	}
	return reason == "" && isScalarTerminatorAt(b, end)
}

func isScalarTerminatorAt(b []byte, i int) bool {
	return uint(i) < uint(len(b)) && (b[i] == ',' || b[i]|0x20 == '}')
}
