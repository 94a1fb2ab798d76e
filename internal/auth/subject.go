package auth

import (
	"encoding/binary"
	"slices"
	"strings"

	"kleeblatt/internal/wamp"
)

// Subject has the values that a session gives to the placeholders of templates. In the zero Subject all are missing.
type Subject struct {
	AuthID, Realm string
	Values        Values
}

// Values are the values of the claims that the templates of one Rules use, encoded as URI components. They are
// packed into one string, so that a session needs one allocation and a lookup touches little memory.
type Values struct {
	rules *Rules
	// packed has n+1 offsets of four bytes, followed by n sorted entries. An entry is the claim's index and a value.
	packed string
	// complete has a bit for each claim that has values, none of which is empty or of an unusable type.
	complete uint64
}

// Bind extracts the values that the templates need.
func (r *Rules) Bind(c Claims) Values {
	v := Values{rules: r}
	if len(r.claims) == 0 {
		return v
	}
	all := c.decode()
	var entries []string
	for i, name := range r.claims {
		claim, _ := claimOf(all, name)
		values := slices.DeleteFunc(names(name, claim), func(s string) bool { return s == "" })
		if list, isList := claim.([]any); len(values) > 0 && (!isList || len(list) == len(values)) {
			v.complete |= 1 << i
		}
		for _, value := range values {
			entries = append(entries, string(wamp.AppendComponent([]byte{byte(i)}, value)))
		}
	}
	slices.Sort(entries)
	entries = slices.Compact(entries)
	at := uint32(offsetBytes * (len(entries) + 1))
	offsets := binary.LittleEndian.AppendUint32(nil, at)
	for _, e := range entries {
		at += uint32(len(e))
		offsets = binary.LittleEndian.AppendUint32(offsets, at)
	}
	v.packed = string(offsets) + strings.Join(entries, "")
	return v
}

// BoundTo reports whether v came from r.Bind.
func (v *Values) BoundTo(r *Rules) bool { return v.rules == r }

const offsetBytes = 4

func (v *Values) offset(i int) int {
	return int(binary.LittleEndian.Uint32(wamp.Octets(v.packed[offsetBytes*i:])))
}

// search returns the claim's least value that is not less than c, or "".
func (v *Values) search(claim int, c string) (value string) {
	if v.packed == "" {
		return ""
	}
	for low, high := 0, v.offset(0)/offsetBytes-1; low < high; {
		middle := int(uint(low+high) >> 1)
		e := v.packed[v.offset(middle):v.offset(middle+1)]
		order := int(e[0]) - claim
		if order == 0 {
			if order = strings.Compare(e[1:], c); order >= 0 {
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

func (s *Subject) text(p *part) string {
	if p.kind == authIDPart {
		return s.AuthID
	}
	return s.Realm
}

// lacks reports whether a placeholder's value is missing or empty, or is a list with such an entry.
func (s *Subject) lacks(p *part) bool {
	if p.kind == claimPart {
		return s.Values.complete&(1<<p.claim) == 0
	}
	return s.text(p) == ""
}

// has reports whether a component of a valid URI is one of the placeholder's values.
func (s *Subject) has(p *part, c string) bool {
	switch {
	case c == "":
		return false
	case p.kind == claimPart:
		return s.Values.search(p.claim, c) == c
	}
	text := s.text(p)
	if len(c) <= len(text) { // encoding makes a value longer
		return c == text && strings.IndexByte(c, '%') < 0
	}
	var buffer [3 * textMax]byte
	return string(wamp.AppendComponent(buffer[:0], text)) == c
}

// hasPrefix reports whether one of the placeholder's values starts with c.
func (s *Subject) hasPrefix(p *part, c string) bool {
	if p.kind == claimPart {
		return strings.HasPrefix(s.Values.search(p.claim, c), c)
	}
	return strings.HasPrefix(string(wamp.AppendComponent(nil, s.text(p))), c)
}
