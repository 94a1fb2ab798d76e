package traffic

import (
	"slices"
	"strconv"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// SelectsURI reports whether the query is about one procedure, topic or pattern. Its report has no
// sessions.
func (q *Query) SelectsURI() bool { return q.URI != "" || q.Match != wamp.Exact }

// Select removes the rows that the query's Search, URI and Node exclude. If URI is a pattern, the
// procedures or topics that it matches become one row with that name. Select runs before Trim, so
// that a row is found whatever its rank. Running it again changes nothing.
func (r *Report) Select(q *Query) {
	if words := strings.Fields(strings.ToLower(q.Search)); len(words) > 0 {
		r.keepRowsWithWords(words)
	}
	if q.Node != "" {
		r.Sessions = slices.DeleteFunc(r.Sessions, func(s SessionRow) bool { return s.Node != q.Node })
	}
	if q.SelectsURI() {
		r.Sessions = nil
	}

	switch {
	case q.Match != wamp.Exact:
		r.sumRowsOfPattern(q)
	case q.URI != "":
		r.keepURIs(func(k Key) bool { return k.URI == q.URI || k.URI == TruncateName(q.URI) })
	}
}

func (r *Report) keepURIs(isWanted func(Key) bool) {
	r.Procedures = slices.DeleteFunc(r.Procedures, func(p ProcedureRow) bool { return !isWanted(p.Key) })
	r.Topics = slices.DeleteFunc(r.Topics, func(t TopicRow) bool { return !isWanted(t.Key) })
}

func (r *Report) keepRowsWithWords(words []string) {
	hasWords := func(fields ...string) bool {
		text := strings.ToLower(strings.Join(fields, "\n"))
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
	}

	r.keepURIs(func(k Key) bool { return hasWords(k.Realm, k.URI) })
	r.Realms = slices.DeleteFunc(r.Realms, func(x RealmRow) bool { return !hasWords(x.Name) })
	r.Sessions = slices.DeleteFunc(r.Sessions, func(s SessionRow) bool {
		return !hasWords(strconv.FormatUint(s.ID, 10), s.AuthID, s.AuthRole, s.Realm, s.Node, s.Agent)
	})
}

func (r *Report) sumRowsOfPattern(q *Query) {
	r.keepURIs(func(k Key) bool { return auth.Matches(q.Match, q.URI, k.URI) })

	for i := range r.Procedures {
		p := &r.Procedures[i]
		p.URI = q.URI
		p.Estimated = p.Estimated || r.MoreProcedures
	}
	for i := range r.Topics {
		t := &r.Topics[i]
		if t.URI != q.URI {
			t.Subscribers = 0 // a sum would count a subscriber of the pattern once for each topic
		}
		t.URI = q.URI
		t.Estimated = t.Estimated || r.MoreTopics
	}

	*r = Merge([]Report{*r})
}
