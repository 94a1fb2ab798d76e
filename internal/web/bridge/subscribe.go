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

	"kleeblatt/internal/client"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/cors"
)

const (
	// maxStreams limits the open event streams of a node.
	maxStreams = 10_000
	// maxStreamLogins limits the streams that log in at the same time, because the node computes both sides of a password
	// proof. The others wait for up to callTimeout.
	maxStreamLogins = 256
	// subscribeBarrier is how long the response waits until all nodes route to the new subscription.
	subscribeBarrier = 2 * time.Second
)

var errTooManyStreams = problem{http.StatusServiceUnavailable,
	fmt.Sprintf("the node has reached its limit of %d event streams; use another node or try again later", maxStreams)}

// subscription is the request in the query of GET /subscribe.
type subscription struct {
	topic   string
	options codec.SubscribeOptions
}

// parseSubscription parses topic, match and get_retained, and refuses unknown parameters. The router validates the topic.
func parseSubscription(rawQuery string) (*subscription, error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return nil, bad("the query is malformed: " + err.Error())
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains([]string{"topic", "match", "get_retained", "realm"}, name) {
			return nil, bad(fmt.Sprintf("unknown query parameter %q; /subscribe takes only topic, match, get_retained and realm", came([]byte(name))))
		}
		if len(query[name]) > 1 {
			return nil, bad("the query has more than one " + name + "; use a pattern, or open one stream for each topic")
		}
	}
	s := &subscription{topic: query.Get("topic"), options: codec.SubscribeOptions{Barrier: uint64(subscribeBarrier.Milliseconds())}}
	switch {
	case !query.Has("topic"):
		return nil, bad("the query has no topic; request /subscribe?topic=com.example.name")
	case !utf8.ValidString(s.topic):
		return nil, bad("topic is not valid UTF-8")
	}
	switch v := query.Get("match"); v {
	case "", "exact":
	case "prefix":
		s.options.Match = wamp.Prefix
	case "wildcard":
		s.options.Match = wamp.Wildcard
	default:
		return nil, bad("match must be exact, prefix or wildcard, not " + came([]byte(v)))
	}
	switch v := query.Get("get_retained"); {
	case v == "true":
		s.options.GetRetained = true
	case v != "false" && query.Has("get_retained"):
		return nil, bad("get_retained must be true or false")
	}
	return s, nil
}

// serveSubscribe handles every request for /subscribe.
func (b *Bridge) serveSubscribe(w http.ResponseWriter, r *http.Request) {
	switch refused := cors.AdmitsGet(w, r, b.cfg.Judge); {
	case refused != nil:
		fail(w, http.StatusForbidden, wamp.ErrNotAuthorized, refused.Error())
	case r.Method == http.MethodOptions:
		cors.Preflight(w, "GET, OPTIONS", "Authorization, Cache-Control, Last-Event-ID, "+traceHeaders)
	case r.Method != http.MethodGet:
		w.Header().Set("Allow", "GET, OPTIONS")
		fail(w, http.StatusMethodNotAllowed, wamp.ErrInvalidArgument, "method not allowed; use GET")
	default:
		if err := b.stream(w, r); err != nil {
			b.answer(w, r, nil, err)
		}
	}
}

// stream subscribes and forwards events until the client or the router ends the stream. It returns an error only if it has not
// started the response.
func (b *Bridge) stream(w http.ResponseWriter, r *http.Request) error {
	sub, err := parseSubscription(r.URL.RawQuery)
	if err != nil {
		return err
	}
	select {
	case b.streams <- struct{}{}:
		defer func() { <-b.streams }()
	default:
		return errTooManyStreams
	}
	session, err := b.joinForStream(r)
	if err != nil {
		return err
	}
	defer session.Close()
	defer context.AfterFunc(r.Context(), session.Close)()
	if err := sub.open(session); err != nil {
		return err
	}
	out := startEventStream(w, session.Close)
	out.end(sub.forward(session, out))
	return nil
}

// joinForStream opens a session for one stream. Streams share no sessions, so the router applies its limits and backpressure
// to each stream, and can end each one.
func (b *Bridge) joinForStream(r *http.Request) (session *client.Bare, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	select {
	case b.streamLogins <- struct{}{}:
		defer func() { <-b.streamLogins }()
	case <-ctx.Done():
		return nil, errBusy
	}
	err = b.admit(r, func(who credentials, realm string) (err error) {
		session, err = login(&b.sessions, who, realm, openBare)
		return err
	})
	if err != nil && session != nil { // the address was throttled during the login
		session.Close()
	}
	return session, err
}

// openBare opens a session without a queue of its own. Its reader sees the events and the end of the session in their order.
func openBare(ctx context.Context, cfg client.Config) (*client.Bare, error) {
	opener, err := client.NewOpener(cfg)
	if err != nil {
		return nil, err
	}
	return opener.Open(ctx, 0, client.BareOptions{})
}

// open sends SUBSCRIBE and waits for the response.
func (s *subscription) open(session *client.Bare) error {
	_, err := session.Ask(func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeOptions(dst, wamp.JSON, request, &s.options, s.topic)
	})
	if err != nil {
		return err
	}
	var m codec.Message
	timeout := time.AfterFunc(callTimeout, session.Close)
	err = session.Next(&m)
	switch {
	case !timeout.Stop():
		return context.DeadlineExceeded
	case err != nil:
		return err
	case m.Type == wamp.Subscribed:
		return nil
	case m.Type == wamp.Error:
		return &client.Error{Type: wamp.Subscribe, URI: string(m.URI), Payload: payloadOf(&m)}
	}
	return problem{http.StatusServiceUnavailable, sessionEnd(string(m.URI), string(m.Options.Msg)).Message}
}

// forward copies events to out until the subscription or the session ends, and returns the reason. It reads the next event only
// after it has written the previous one, so the router treats a slow HTTP client like any slow subscriber.
func (s *subscription) forward(session *client.Bare, out *eventStream) streamEnd {
	var m codec.Message
	for {
		if !session.More() {
			out.flush()
		}
		if err := session.Receive(&m); err != nil {
			return streamEnd{wamp.ErrNetworkFailure, "the node dropped the session, because the client read too slowly or the node has stopped"}
		}
		switch m.Type {
		case wamp.Event:
			if err := s.send(out, &m); err != nil {
				return streamEnd{wamp.ErrInvalidArgument, fmt.Sprintf("cannot encode publication %d as JSON: %v", m.ID, err)}
			}
		case wamp.Unsubscribed:
			return streamEnd{string(m.Options.Reason), "the subscription was revoked"}
		case wamp.Goodbye, wamp.Abort:
			return sessionEnd(string(m.URI), string(m.Options.Msg))
		}
	}
}

func (s *subscription) send(out *eventStream, m *codec.Message) error {
	e := streamEvent{ID: m.ID, Topic: s.topic, Details: m.Dict}
	if m.Options.Has&codec.OptTopic != 0 {
		e.Topic = string(m.Options.Topic)
	}
	var err error
	if e.Args, e.Kwargs, err = payloadOf(m).JSON(); err != nil {
		return err
	}
	return out.send("", &e)
}

// sessionEnd describes a GOODBYE or ABORT, whose message may be empty.
func sessionEnd(reason, message string) streamEnd {
	switch {
	case message != "":
	case reason == wamp.CloseSystemShutdown:
		message = "the node is shutting down; connect to another node"
	default:
		message = "the router ended the session"
	}
	return streamEnd{reason, message}
}

// payloadOf returns the payload of m, which it aliases.
func payloadOf(m *codec.Message) client.Payload {
	return client.Payload{Serializer: wamp.JSON, Payload: m.Payload}
}
