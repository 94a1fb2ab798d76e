package history

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"

	"github.com/tinylib/msgp/msgp"
)

// parseEvent returns the event in a publication frame, or nil if body is not one.
func parseEvent(at, date int64, body string) *topics.HistoryEvent {
	var f wire.Frame
	if err := f.Parse(wamp.UnsafeBytes(body)); err != nil || !f.Kind.Publishes() {
		return nil
	}

	f.Filter.Sort()
	e := &topics.HistoryEvent{
		ID:        f.ID,
		At:        at,
		Topic:     wamp.UnsafeString(f.URI),
		Filter:    f.Filter,
		Body:      body,
		Publisher: f.From.Session,
		Date:      date,
	}
	if f.Flags&wire.FlagTombstone != 0 {
		return e.Omission()
	}
	return e
}

// frameOf returns the stored frame of an event. That of an omission is a tombstone that admits no
// role, so that releases before 0.14 return it to no client.
func frameOf(e *topics.HistoryEvent) string {
	if !e.IsOmission {
		return e.Body
	}

	return wamp.UnsafeString(wire.AppendFrame(nil, &wire.Frame{
		Kind:       wire.Publish,
		Flags:      wire.FlagTombstone,
		URI:        wamp.UnsafeBytes(e.Topic),
		ID:         e.ID,
		From:       wire.Identity{Session: e.Publisher},
		Filter:     topics.Filter{Has: topics.HasEligibleAuthRole},
		Serializer: wamp.JSON,
	}))
}

// AppendEvents encodes events for another node or the disk, as pairs of a time and a frame. An
// event's date precedes it as a pair with an empty frame, which releases before 0.11 skip.
func AppendEvents(dst []byte, events []*topics.HistoryEvent) []byte {
	for _, e := range events {
		if e.Date != 0 {
			dst = msgp.AppendInt64(dst, e.Date)
			dst = msgp.AppendString(dst, "")
		}

		dst = msgp.AppendInt64(dst, e.At)
		dst = msgp.AppendString(dst, frameOf(e))
	}
	return dst
}

// ParseEvents decodes the output of AppendEvents up to the first error. The result does not alias
// b.
func ParseEvents(b []byte) (events []*topics.HistoryEvent) {
	var date int64
	for len(b) > 0 {
		at, rest, err := msgp.ReadInt64Bytes(b)
		if err != nil {
			return events
		}

		var body string
		body, b, err = msgp.ReadStringBytes(rest)
		if err != nil {
			return events
		}

		if body == "" {
			date = max(at, 0)
			continue
		}

		if e := parseEvent(at, date, body); e != nil {
			events = append(events, e)
		}
		date = 0
	}
	return events
}

// AppendName encodes the name of a history, which is the same on all nodes.
func AppendName(dst []byte, realm string, h *route.HistoryConfig) []byte {
	dst = msgp.AppendString(dst, realm)
	dst = msgp.AppendUint64(dst, uint64(h.Match))
	return msgp.AppendString(dst, h.Topic)
}

// ParseName decodes the output of AppendName.
func ParseName(b []byte) (realm string, h route.HistoryConfig, ok bool) {
	realm, h, rest, ok := CutName(b)
	return realm, h, ok && len(rest) == 0
}

// CutName is ParseName for a name that is followed by other data.
func CutName(b []byte) (realm string, h route.HistoryConfig, rest []byte, ok bool) {
	r := wire.Reader{Unread: b}
	realm = string(r.ReadText())
	h.Match = wamp.Match(r.ReadUint(uint64(wamp.Wildcard)))
	h.Topic = string(r.ReadText())
	return realm, h, r.Unread, !r.HasFailed
}
