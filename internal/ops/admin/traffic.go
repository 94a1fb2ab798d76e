package admin

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"kleeblatt/internal/wamp"
)

// These are the default and the maximum number of rows that /traffic returns for each ranking, such
// as the busiest topics.
const (
	DefaultTrafficRows = 50
	MaxTrafficRows     = 200
)

// TrafficSource samples the traffic of the cluster. Its method is called from any goroutine, and
// returns within about 1.5 s.
type TrafficSource interface {
	Traffic(TrafficQuery) (Traffic, error)
}

// TrafficQuery selects the procedures, topics and sessions that a traffic sample lists.
type TrafficQuery struct {
	// the number of rows in each ranking, such as the busiest topics; 0 requests only the summary
	Limit   int
	Realm   string // the realm to report; "" for all
	Session uint64 // the session to report; 0 selects the highest-ranking sessions

	// include each procedure's latest error; this needs full access, because error texts are client
	// payloads
	LatestErrors bool

	Search string     // words that must each occur in a row's names, ignoring case
	URI    string     // the procedure or topic to report, or a pattern whose matches are added up
	Match  wamp.Match // the match policy of URI
	Node   string     // the node whose sessions are reported; "" for all
}

// addTrafficRoutes adds GET /traffic, which needs a token, and GET /traffic/nodes, which does not.
func (h *handler) addTrafficRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /traffic", h.requireToken(func(w http.ResponseWriter, r *http.Request) {
		q, err := parseTrafficQuery(r.URL.Query())
		q.LatestErrors = h.hasFullAccess(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if t, ok := h.sampleTraffic(w, q); ok {
			t.Findings = emptyIfNil(t.Findings)
			t.Procedures = emptyIfNil(t.Procedures)
			t.Topics = emptyIfNil(t.Topics)
			t.Sessions = emptyIfNil(t.Sessions)
			t.Realms = emptyIfNil(t.Realms)
			writeJSON(w, http.StatusOK, t)
		}
	}))

	mux.HandleFunc("GET /traffic/nodes", func(w http.ResponseWriter, _ *http.Request) {
		if t, ok := h.sampleTraffic(w, TrafficQuery{}); ok {
			writeJSON(w, http.StatusOK, t.TrafficSummary)
		}
	})
}

func (h *handler) sampleTraffic(w http.ResponseWriter, q TrafficQuery) (_ Traffic, ok bool) {
	t, err := h.traffic.Traffic(q)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
	return t, err == nil
}

func parseTrafficQuery(v url.Values) (q TrafficQuery, err error) {
	q.Realm = v.Get("realm")
	q.Search = v.Get("q")
	q.URI = v.Get("uri")
	q.Node = v.Get("node")
	q.Limit, err = parseLimit(v, DefaultTrafficRows, MaxTrafficRows)
	if err != nil {
		return q, err
	}

	if text := v.Get("match"); text != "" {
		match, isKnown := wamp.ParseMatch([]byte(text))
		if !isKnown {
			return q, fmt.Errorf("match is %q, but must be exact, prefix or wildcard", text)
		}
		q.Match = match
	}

	if text := v.Get("session"); text != "" {
		q.Session, err = strconv.ParseUint(text, 10, 64)
		if err != nil || q.Session == 0 {
			return q, fmt.Errorf("%q is not a session ID", text)
		}
	}
	return q, nil
}

func parseLimit(v url.Values, defaultLimit, maxLimit int) (int, error) {
	text := v.Get("limit")
	if text == "" {
		return defaultLimit, nil
	}

	limit, err := strconv.Atoi(text)
	if err != nil || limit < 1 || limit > maxLimit {
		return 0, fmt.Errorf("limit is %q, but must be a number from 1 to %d", text, maxLimit)
	}
	return limit, nil
}
