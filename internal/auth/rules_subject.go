package auth

import (
	"encoding/binary"
	"slices"
	"strings"

	"kleeblatt/internal/wamp"
)

// Subject holds a session's values for the placeholders of templates. In the zero Subject, all
// values are missing.
type Subject struct {
	AuthID, Realm string
	Values        *ClaimIndex // the session's claims, for {claim.NAME} placeholders; may be nil
}

// ClaimIndex indexes a session's claims for the templates of its rules. It builds the index on
// first use, and again when it is used with other rules. The Claims field must not change after the
// first use.
type ClaimIndex struct {
	// This field caches the claim value that was last found, so that a session that repeats the
	// same value does not have to search packedSortedValues.
	lastMatchedValue [lastMatchedValueBytes]byte
	lastMatchedLen   uint8
	rules            *Rules
	// packedSortedValues packs the n claim values into one string for binary search. It holds n+1
	// offsets of four bytes each, followed by the n entries in sorted order. An entry is one byte
	// with the claim's index in Rules.templateClaimNames, followed by one value, encoded as a URI
	// component.
	packedSortedValues string
	// usableClaimMask is a bit mask over Rules.templateClaimNames. A bit is set if the claim has at
	// least one value, and none that is empty or of an unusable type.
	usableClaimMask uint64

	Claims Claims
}

// lastMatchedValueBytes is the size of the cache ClaimIndex.lastMatchedValue, which fits a claim
// value as long as a UUID.
const lastMatchedValueBytes = 39

// ensureIndexFor builds the index of the claim values for the rules r, unless ci already has it.
func (ci *ClaimIndex) ensureIndexFor(r *Rules) {
	if ci.rules != r {
		ci.buildIndex(r)
	}
}

func (ci *ClaimIndex) buildIndex(r *Rules) {
	*ci = ClaimIndex{Claims: ci.Claims, rules: r}

	all := jsonValue(ci.Claims.JSON())
	var entries []string
	for i, name := range r.templateClaimNames {
		claim := claimOf(all, name)
		values := slices.DeleteFunc(namesListedInClaim(name, claim), func(s string) bool { return s == "" })
		if len(values) > 0 && !hasUnusableElement(claim) {
			ci.usableClaimMask |= 1 << i
		}
		for _, value := range values {
			entries = append(entries, string(wamp.AppendEscapedURIComponent([]byte{byte(i)}, value)))
		}
	}

	slices.Sort(entries)
	entries = slices.Compact(entries)

	at := uint32(claimIndexOffsetBytes * (len(entries) + 1))
	offsets := binary.LittleEndian.AppendUint32(nil, at)
	for _, e := range entries {
		at += uint32(len(e))
		offsets = binary.LittleEndian.AppendUint32(offsets, at)
	}
	ci.packedSortedValues = string(offsets) + strings.Join(entries, "")
}

const claimIndexOffsetBytes = 4

func (ci *ClaimIndex) entryOffset(i int) int {
	return int(binary.LittleEndian.Uint32(wamp.UnsafeBytes(ci.packedSortedValues[claimIndexOffsetBytes*i:])))
}

// hasClaimValue reports whether c, which is not empty, is a value of the placeholder's claim.
func (ci *ClaimIndex) hasClaimValue(p *templatePart, c string) bool {
	ci.ensureIndexFor(p.rules)
	if int(ci.lastMatchedLen) == 1+len(c) && ci.lastMatchedValue[0] == byte(p.claimIndex) &&
		string(ci.lastMatchedValue[1:ci.lastMatchedLen]) == c {
		return true
	}

	found := ci.firstValueAtLeast(p.claimIndex, c) == c
	if found && len(c) < lastMatchedValueBytes {
		ci.lastMatchedValue[0] = byte(p.claimIndex)
		copied := copy(ci.lastMatchedValue[1:], c)
		ci.lastMatchedLen = uint8(1 + copied)
	}
	return found
}

// firstValueAtLeast returns the smallest value of the given claim that is greater than or equal to
// c, or "" if there is none.
func (ci *ClaimIndex) firstValueAtLeast(claim int, c string) (value string) {
	for low, high := 0, ci.entryOffset(0)/claimIndexOffsetBytes-1; low < high; {
		middle := int(uint(low+high) >> 1)
		e := ci.packedSortedValues[ci.entryOffset(middle):ci.entryOffset(middle+1)]
		order := int(e[0]) - claim
		if order == 0 {
			order = strings.Compare(e[1:], c)
			if order >= 0 {
				value = e[1:]
			}
		}

		switch {
		case order == 0:
			return value
		case order < 0:
			low = middle + 1
		default:
			high = middle
		}
	}
	return value
}

func (s *Subject) authIDOrRealm(p *templatePart) string {
	if p.kind == authIDPart {
		return s.AuthID
	}
	return s.Realm
}

// lacksValueFor reports whether a placeholder's value is missing or empty, or is a list with such
// an entry.
func (s *Subject) lacksValueFor(p *templatePart) bool {
	switch {
	case p.kind != claimPart:
		return s.authIDOrRealm(p) == ""
	case s.Values == nil:
		return true
	}
	s.Values.ensureIndexFor(p.rules)
	return s.Values.usableClaimMask&(1<<p.claimIndex) == 0
}

// hasValue reports whether a component of a valid URI is one of the placeholder's values.
func (s *Subject) hasValue(p *templatePart, c string) bool {
	switch {
	case c == "":
		return false
	case p.kind == claimPart:
		return s.Values != nil && s.Values.hasClaimValue(p, c)
	}

	text := s.authIDOrRealm(p)
	if len(c) <= len(text) { // percent-encoding makes text longer, so c can match only if text needs no encoding
		return c == text && strings.IndexByte(c, '%') < 0
	}

	var buffer [3 * maxHelloFieldBytes]byte
	return string(wamp.AppendEscapedURIComponent(buffer[:0], text)) == c
}

// hasPlaceholderValueWithPrefix reports whether one of the placeholder's values starts with c. It
// may be called only after lacksValueFor has returned false.
func (s *Subject) hasPlaceholderValueWithPrefix(p *templatePart, c string) bool {
	if p.kind == claimPart {
		return strings.HasPrefix(s.Values.firstValueAtLeast(p.claimIndex, c), c)
	}
	return strings.HasPrefix(string(wamp.AppendEscapedURIComponent(nil, s.authIDOrRealm(p))), c)
}
