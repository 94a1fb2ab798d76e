package history

import (
	"slices"
	"strings"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// SetQueryOption parses a keyword argument of wamp.subscription.get_events into h. It ignores
// unknown keys, and returns false if the value is invalid.
func SetQueryOption(h *topics.HistoryQuery, key string, v any) (ok bool) {
	id := map[string]*uint64{
		"from_publication":   &h.FromID,
		"after_publication":  &h.AfterID,
		"before_publication": &h.BeforeID,
		"until_publication":  &h.UntilID,
	}[key]
	at := map[string]*int64{
		"from_time":   &h.From,
		"after_time":  &h.After,
		"before_time": &h.Before,
		"until_time":  &h.Until,
	}[key]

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
	case key == "limit": // the limit must be at least 1 (EVH-04)
		n, isNumber := v.(uint64)
		h.Limit = int(min(n, 1<<30))
		return isNumber && n > 0
	case key == "topic":
		h.Topic, ok = v.(string)
		return ok
	}
	return true
}

// DescribeQueryOption describes the valid values of a keyword argument, for error messages.
func DescribeQueryOption(key string) string {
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

// ConfigForQuery returns the history that q refers to, or nil if its subscription has none.
func ConfigForQuery(realms *route.Realms, q *route.Query) *route.HistoryConfig {
	if realm := realms.Get(q.Realm); realm != nil {
		return realm.History(q.ID)
	}
	return nil
}

// Respond returns the response whose arguments are the events that q selects. Encoding is
// deferred. h is zero for a subscription without a history.
func Respond(q *route.Query, h *route.HistoryConfig, events []*topics.HistoryEvent) route.Response {
	return route.Response{Make: func() route.Response {
		a := encodeSelectedEvents(q, h.Match, events)
		a.Evicted = a.Evicted || (*h != route.HistoryConfig{} && startsAtUnknownPublication(&q.History, events))
		return a
	}}
}

// startsAtUnknownPublication reports whether a query starts at a publication that is not among the
// events, so that later ones may be missing too.
func startsAtUnknownPublication(q *topics.HistoryQuery, events []*topics.HistoryEvent) bool {
	unknown := func(id uint64) bool {
		return id != 0 && !slices.ContainsFunc(events, func(e *topics.HistoryEvent) bool { return e.ID == id })
	}
	return unknown(q.AfterID) || unknown(q.FromID)
}
