package resume

import "strings"

// A router sends a client with the feature x_position_parts only what has changed in a position. A
// text that begins with "." or "~" replaces the previous position from its "." on. The base, which
// is the part before the ".", is stored apart, so that a change does not copy it.

// applyPositionText applies the text of a position event.
func (sub *Subscriber[K]) applyPositionText(text string) {
	isPartial := strings.HasPrefix(text, ".") || strings.HasPrefix(text, "~")
	if !isPartial {
		sub.positionBase = nil
	}

	baseLength := max(strings.IndexByte(text, '.'), 0)
	sub.positionBase = append(sub.positionBase, text[:baseLength]...)
	sub.position = text[baseLength:]
}

// wholePosition returns the position to resume from, or "" if there is none.
func (sub *Subscriber[K]) wholePosition() string {
	if sub.position == "" || len(sub.positionBase) == 0 {
		return sub.position
	}
	return string(sub.positionBase) + sub.position
}
