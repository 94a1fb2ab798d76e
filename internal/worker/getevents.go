package worker

import (
	"math"
	"strings"

	"kleeblatt/broker"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// readEvents reads the id of a subscription, and of the keywords what is asked of its history.
func readEvents(q *Ask, args []any, kwargs codec.Dict) (err, text string) {
	if err, text = readID(q, args, nil); err != "" {
		return err, text
	}
	h := &q.History
	for i := range kwargs {
		v := kwargs[i].Value
		if kind := positionKinds[kwargs[i].Key]; kind != "" {
			if v != nil && !readPosition(q, kwargs[i].Key, v) {
				return wrongKeyword(kwargs[i].Key, v, kind)
			}
			continue
		}
		if v != nil && !readEventsOption(h, kwargs[i].Key, v) {
			return wrongKeyword(kwargs[i].Key, v, eventsOptionKind(kwargs[i].Key))
		}
	}
	return "", ""
}

// positionKinds are the keywords with which clients of release 0.2 resume.
var positionKinds = map[string]string{
	"ago": "a positive number of milliseconds",
	"had": "a list of at most 16 publication ids",
	"was": "the id of the client's previous session, or a list of at most 16 recent session ids",
}

func readPosition(q *Ask, key string, v any) (ok bool) {
	switch key {
	case "had":
		q.Had, ok = readIDs(v, maxHad)
		return ok
	case "was":
		if _, isList := v.([]any); !isList {
			v = []any{v}
		}
		q.Was, ok = readIDs(v, maxHad)
		return ok
	}
	n, isNumber := v.(uint64)
	q.Ago = int64(min(n, math.MaxInt32))
	return isNumber && n > 0
}

// readIDs reads a list of at most limit ids.
func readIDs(v any, limit int) (ids []uint64, ok bool) {
	list, ok := v.([]any)
	if !ok || len(list) > limit {
		return nil, false
	}
	for _, v := range list {
		id, isNumber := v.(uint64)
		if !isNumber || !wamp.ValidID(id) {
			return nil, false
		}
		ids = append(ids, id)
	}
	return ids, true
}

// eventsOptionKind says what the value of a keyword has to be.
func eventsOptionKind(key string) string {
	switch {
	case strings.HasSuffix(key, "_publication"):
		return "a publication id"
	case strings.HasSuffix(key, "_time"):
		return "a time such as 2026-12-20T08:40:00Z"
	case key == "reverse":
		return "true or false"
	case key == "limit":
		return "a positive number"
	}
	return "a topic"
}

// readEventsOption reads one of the keywords; those that are not known are passed over.
func readEventsOption(h *broker.HistoryQuery, key string, v any) (ok bool) {
	id := map[string]*uint64{
		"from_publication": &h.FromID, "after_publication": &h.AfterID, "before_publication": &h.BeforeID, "until_publication": &h.UntilID,
	}[key]
	at := map[string]*int64{"from_time": &h.From, "after_time": &h.After, "before_time": &h.Before, "until_time": &h.Until}[key]
	switch {
	case id != nil:
		*id, ok = v.(uint64)
		return ok && wamp.ValidID(*id)
	case at != nil:
		text, _ := v.(string)
		n, read := parseTime(text)
		*at = max(n, 1)
		return read
	case key == "reverse":
		h.Reverse, ok = v.(bool)
		return ok
	case key == "limit": // one at least (EVH-04)
		n, isNumber := v.(uint64)
		h.Limit = int(min(n, 1<<30))
		return isNumber && n > 0
	case key == "topic":
		h.Topic, ok = v.(string)
		return ok
	}
	return true
}

// HistoryOf is the history that is asked for, nil where the subscription has none.
func (r *Realms) HistoryOf(q *Ask) *History {
	if realm := r.Get(q.Realm); realm != nil {
		return realm.historyOf(q.ID)
	}
	return nil
}

// Events is the answer, given what the keepers have: the events are its arguments.
func (q *Ask) Events(h *History, events []*broker.HistoryEvent) Answer {
	return Answer{Make: func() Answer { return q.events(h, events) }}
}

func (q *Ask) events(h *History, events []*broker.HistoryEvent) Answer {
	t := new(codec.Transcoder)
	list := []any{}
	left := false
	for _, e := range q.History.Select(events) {
		if d := q.event(h, e, t); d != nil {
			list = append(list, d)
		} else {
			left = true
		}
	}
	_, p := codec.AppendPayload(nil, q.Serializer, list, nil)
	if uint64(len(p.Raw)) > uint64(q.BytesMax) {
		return Answer{Err: wamp.ErrPayloadSizeExceeded, Text: "the events do not fit in one message; use limit to request fewer"}
	}
	return Answer{Payload: p, Incomplete: left}
}

// event is one event as the caller gets it, nil where its serializer cannot say it.
func (q *Ask) event(h *History, e *broker.HistoryEvent, t *codec.Transcoder) codec.Dict {
	var f wire.Frame
	if f.Parse(wamp.Octets(e.Body)) != nil {
		return nil
	}
	p := f.Payload
	if f.Serializer != q.Serializer && p.N > 0 {
		care := codec.Nearest
		if f.Pass.Sealed(f.Serializer) {
			care = codec.Exact
		}
		b, err := t.Carry(nil, f.Serializer, q.Serializer, p, care)
		if err != nil {
			return nil
		}
		p = codec.Payload{N: p.N, Raw: b}
	}
	details := codec.Dict{}
	if h.Match != wamp.Exact {
		details = append(details, codec.Pair{Key: "topic", Value: e.Topic})
	}
	if f.Flags&wire.FlagDisclose != 0 {
		details = append(details, codec.Pair{Key: "publisher", Value: f.From.Session},
			codec.Pair{Key: "publisher_authid", Value: string(f.From.AuthID)}, codec.Pair{Key: "publisher_authrole", Value: string(f.From.AuthRole)})
	}
	d := codec.Dict{
		{Key: "timestamp", Value: codec.TimeText(e.At)}, {Key: "subscription", Value: q.ID}, {Key: "publication", Value: e.ID}, {Key: "details", Value: details},
	}
	args, kwargs := codec.Halves(q.Serializer, p)
	if args != nil {
		d = append(d, codec.Pair{Key: "args", Value: args})
	}
	if kwargs != nil {
		d = append(d, codec.Pair{Key: "kwargs", Value: kwargs})
	}
	return d
}
