package bridge

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/web/cors"
	"kleeblatt/internal/web/pool"
)

const (
	// maxStreams limits the open event streams of a node.
	maxStreams = 10_000
	// maxStreamTopics limits the topics of one stream.
	maxStreamTopics = 32
	// streamOverheadBytes estimates the memory of an event stream's session, its in-process connection and one small event. The
	// HTTP request is charged in addition (pool.EstimateRequestBytes).
	streamOverheadBytes = 24 << 10
	// subscribeBarrierTimeout is how long the response waits until all nodes route to the new subscriptions.
	subscribeBarrierTimeout = 2 * time.Second
)

// subscription is one topic in the query of GET /subscribe.
type subscription struct {
	topic       string
	match       wamp.Match
	getRetained bool
}

func (s subscription) appendSubscribe(dst []byte, request uint64) []byte {
	o := codec.SubscribeOptions{Match: s.match, GetRetained: s.getRetained, BarrierTimeoutMillis: uint64(subscribeBarrierTimeout.Milliseconds())}
	return codec.AppendSubscribeWithOptions(dst, wamp.JSON, request, &o, s.topic)
}

// parseSubscriptions parses topic, match and get_retained, and refuses unknown parameters. The router validates the topics.
func parseSubscriptions(rawQuery string) ([]subscription, error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return nil, badRequest("the query is malformed: " + err.Error())
	}
	topics := query["topic"]
	for _, name := range slices.Sorted(maps.Keys(query)) {
		switch n := len(query[name]); {
		case !slices.Contains([]string{"topic", "match", "get_retained", "realm"}, name):
			return nil, badRequest(fmt.Sprintf("unknown query parameter %q; /subscribe takes only topic, match, get_retained and realm", excerptForError([]byte(name))))
		case name == "realm" && n > 1:
			return nil, badRequest("the query has more than one realm; open one stream for each realm")
		case n > 1 && n != len(topics):
			return nil, badRequest(fmt.Sprintf("the query has %d values of %s for %d of topic; send one for all topics, or one for each", n, name, len(topics)))
		}
	}
	switch {
	case len(topics) == 0:
		return nil, badRequest("the query has no topic; request /subscribe?topic=com.example.name")
	case len(topics) > maxStreamTopics:
		return nil, badRequest(fmt.Sprintf("the query has more than %d topics; use a pattern, or open another stream", maxStreamTopics))
	}
	var all []subscription
	for i := range topics {
		s, err := parseSubscription(query, i)
		if err != nil {
			return nil, err
		}
		duplicateIndex := slices.IndexFunc(all, func(o subscription) bool { return o.topic == s.topic && o.match == s.match })
		if duplicateIndex < 0 {
			all = append(all, s)
		} else if s.getRetained {
			all[duplicateIndex] = s
		}
	}
	return all, nil
}

// parseSubscription parses the i-th topic parameter of the query, with its match and get_retained values.
func parseSubscription(query url.Values, i int) (subscription, error) {
	value := func(name, otherwise string) string {
		if values := query[name]; len(values) > 0 {
			return values[i%len(values)]
		}
		return otherwise
	}
	s := subscription{topic: value("topic", "")}
	if !utf8.ValidString(s.topic) {
		return s, badRequest("topic is not valid UTF-8")
	}
	switch v := value("match", "exact"); v {
	case "", "exact":
	case "prefix":
		s.match = wamp.Prefix
	case "wildcard":
		s.match = wamp.Wildcard
	default:
		return s, badRequest("match must be exact, prefix or wildcard, not " + excerptForError([]byte(v)))
	}
	switch value("get_retained", "false") {
	case "false":
	case "true":
		s.getRetained = true
	default:
		return s, badRequest("get_retained must be true or false")
	}
	return s, nil
}

// serveSubscribe handles every request for /subscribe.
func (b *Bridge) serveSubscribe(w http.ResponseWriter, r *http.Request) {
	switch refused := cors.CheckGet(w, r, b.cfg.CheckOrigin); {
	case refused != nil:
		b.refuse(w, r, http.StatusForbidden, wamp.ErrNotAuthorized, refused.Error())
	case r.Method == http.MethodOptions:
		cors.RespondToPreflight(w, "GET, OPTIONS", "Authorization, Cache-Control, Last-Event-ID, "+traceHeaders)
	case r.Method != http.MethodGet:
		w.Header().Set("Allow", "GET, OPTIONS")
		b.refuse(w, r, http.StatusMethodNotAllowed, wamp.ErrInvalidArgument, "method not allowed; use GET")
	default:
		if err := b.subscribeAndForward(w, r); err != nil {
			b.respondWithError(w, r, claimedAuthID(r), err)
		}
	}
}

// subscribeAndForward subscribes and forwards events until the client or the router ends the stream. It returns an error only if it has not
// started the response.
func (b *Bridge) subscribeAndForward(w http.ResponseWriter, r *http.Request) error {
	subscriptions, err := parseSubscriptions(r.URL.RawQuery)
	if err != nil {
		return err
	}
	session, err := b.joinForStream(r)
	if err != nil {
		return err
	}
	defer session.Close()
	slot, err := b.streamSlots.Take(session.chargedTo, 1)
	if err != nil {
		return err
	}
	defer slot.Release()
	memory, err := b.streamMemory.Take(session.chargedTo, streamOverheadBytes+pool.EstimateRequestBytes(r))
	if err != nil {
		return err
	}
	defer memory.Release()
	defer context.AfterFunc(r.Context(), session.Close)()
	s := newSubscriber(session, b.bodyMemory)
	defer s.eventMemory.Release()
	if err := s.subscribe(subscriptions); err != nil {
		return err
	}
	out := startEventStream(w, session.Close)
	out.end(s.forwardEvents(out))
	return nil
}

// joinForStream opens a session for one event stream. Streams do not share sessions, so the router can apply its limits
// and backpressure to each stream, and end each one separately.
func (b *Bridge) joinForStream(r *http.Request) (session *sessionConn, err error) {
	err = b.logInRequest(r, func(creds credentials, realm string) error {
		waitingCharge, err := b.sessionOpener.chargeWaitingRequest(creds, realm)
		if err != nil {
			return err
		}
		defer waitingCharge.Release()
		session, err = b.sessionOpener.openSession(r.Context(), creds, realm, creds.client)
		return err
	})
	if err != nil && session != nil { // the address was throttled during the login
		session.Close()
	}
	return session, err
}
