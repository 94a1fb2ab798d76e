package sidecar

import (
	"log/slog"
	"slices"
	"strings"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The reasons of gap notices that the sidecar treats specially.
const (
	gapUnreachable = "unreachable"
	gapNoStart     = "no_start"
)

// publicationOverheadBytes is about the memory of an unacknowledged publication besides its text.
const publicationOverheadBytes = 320

func (p *program) publish(m *codec.Message) {
	p.translateRecipients(&m.Options)
	request, wantsResponse := m.Request, m.Options.Acknowledge
	if wantsResponse && !p.beginRequest() {
		return
	}

	bytes := publicationOverheadBytes + len(m.URI) + len(m.Dict) + len(m.Payload.Raw)
	p.conn.inputShare.Add(bytes)
	p.relay.Publish(m, func(publication uint64, err error) {
		p.conn.inputShare.Add(-bytes)

		switch {
		case wantsResponse && err == nil:
			p.queueResponse(codec.AppendPublished(nil, p.serializer, request, publication))
		case wantsResponse:
			p.queueFailure(wamp.Publish, request, err)
		case err != nil:
			p.log(slog.LevelWarn, "a publication without acknowledge has failed", "error", err)
		}
	})
}

// subscription is what the program knows as one subscription id. program.mu guards it.
type subscription struct {
	first *subscriber // it delivers the live events
	// latest, if not nil, delivers the retained events that a further SUBSCRIBE has requested.
	latest *subscriber
}

// subscriber is the client's handler for one SUBSCRIBE. It implements client.RelayedSubscriber.
type subscriber struct {
	program       *program
	request       uint64
	wantsRetained bool
	isReplayable  bool
	started       chan struct{} // closed when handle is set
	handle        *client.Subscription

	// Only the dispatcher uses the following fields.
	id           uint64 // 0 until SUBSCRIBED has been sent
	isFirst      bool   // see subscription
	firstSession uint64 // the client's session at that time

	hasEnded bool // guarded by program.mu
}

// checkURI refuses a URI that no node accepts, before the client stores it.
func checkURI(uri []byte) error {
	if len(uri) > wamp.MaxURIBytes {
		return refusal(wamp.ErrInvalidURI, "the URI exceeds 1 KiB")
	}
	return nil
}

func (p *program) subscribe(m *codec.Message) error {
	// The client uses these topics itself.
	topic := wamp.UnsafeString(m.URI)
	isInternal := topic == wamp.TopicDrain || strings.HasPrefix(topic, "kleeblatt.session.")
	if isInternal || m.Options.Has&codec.OptPresence != 0 {
		return refusal(wamp.ErrFeatureNotSupported, "this subscription needs a direct connection to a node")
	}
	if err := checkURI(m.URI); err != nil {
		return err
	}

	s := &subscriber{
		program:       p,
		request:       m.Request,
		wantsRetained: m.Options.GetRetained,
		isReplayable:  m.Options.Newest == 0 && !wamp.IsReservedURI(m.URI),
		started:       make(chan struct{}),
	}
	defer close(s.started)

	var err error
	s.handle, err = p.relay.Subscribe(m, s)
	return err
}

func (s *subscriber) OnResponse(id uint64, err error) {
	p := s.program
	switch {
	case err == nil:
		s.confirm(id)
	case s.id == 0:
		p.sendResponse(p.errorResponse(wamp.Subscribe, s.request, err))
	default:
		s.OnRevoked(client.ErrorForCaller(err).URI)
	}
}

// confirm sends SUBSCRIBED, unless an early event has caused that already.
func (s *subscriber) confirm(id uint64) {
	if s.id != 0 {
		return
	}
	p := s.program
	<-s.started
	s.id = id
	s.firstSession = p.relay.SessionID()

	// A session has each subscription once, so it needs no further handler for live events.
	var needless *subscriber
	p.mu.Lock()
	switch sub := p.subscriptions[id]; {
	case sub == nil:
		s.isFirst = true
		p.subscriptions[id] = &subscription{first: s}
	case s.wantsRetained:
		needless = sub.latest
		sub.latest = s
	default:
		needless = s
	}
	p.mu.Unlock()

	needless.end()
	p.sendResponse(codec.AppendSubscribed(nil, p.serializer, s.request, id))
}

// end ends the handler, which may be nil.
func (s *subscriber) end() {
	if s == nil {
		return
	}

	p := s.program
	p.mu.Lock()
	s.hasEnded = true
	p.mu.Unlock()
	p.relay.Unsubscribe(s.handle)
}

func (s *subscriber) isActive() bool {
	s.program.mu.Lock()
	defer s.program.mu.Unlock()
	return !s.hasEnded
}

func (s *subscriber) OnEvent(e client.Event) {
	p := s.program
	s.confirm(e.Subscription)
	if !s.isActive() || !(s.isFirst || e.Retained) {
		return
	}

	p.encodedEvent = codec.AppendMessage(p.encodedEvent, p.serializer, &codec.Message{
		Type:    wamp.Event,
		Request: s.id,
		ID:      e.Publication,
		Dict:    e.EncodedDetails,
		Payload: e.Payload.Payload,
	})
	p.send(p.encodedEvent)
	p.encodedEvent = messages(p.encodedEvent).emptied()
}

// OnGap ends the session if the program has missed events that will not arrive later.
func (s *subscriber) OnGap(gap client.Gap) {
	p := s.program
	if !s.isFirst || !s.isActive() {
		return
	}

	// The events of an unreachable node arrive when it returns, or wamp.GapNodeEnded follows. A
	// subscription that is made while a node is absent starts there when the node returns, or when
	// the relay moves to that node's side. A notice names no node if the cluster has forgotten it,
	// as after a restart of all nodes.
	isInFirstSession := s.firstSession == p.relay.SessionID() || slices.Contains(p.minoritySessions, s.firstSession)
	isNewSubscription := gap.Reason == gapNoStart && isInFirstSession
	isAboutAbsentNode := gap.Node != "" && (gap.Reason == gapUnreachable || isNewSubscription)
	switch {
	case gap.Complete:
		p.log(slog.LevelInfo, "a node has crashed, but no acknowledged event is lost", "node", gap.Node)
	case isAboutAbsentNode || !s.isReplayable:
		p.log(slog.LevelWarn, "a program may have missed events", "gap", gap.String())
	case gap.Reason == wamp.GapNodeEnded:
		p.endSoon(ending{wamp.CloseEventsLost, gap.String(), true})
	default:
		p.end(ending{wamp.CloseEventsLost, gap.String(), true})
	}
}

func (s *subscriber) OnRevoked(reason string) {
	p := s.program
	if !s.isFirst || !s.isActive() || !p.removeSubscription(s.id) {
		return
	}

	if p.roles.SubscriberFeatures&wamp.FeatureSubscriptionRevocation == 0 {
		p.end(ending{reason: wamp.CloseKilled, text: "a subscription was revoked: " + reason})
		return
	}
	p.send(codec.AppendUnsubscribedRevoked(nil, p.serializer, s.id, reason))
}

// removeSubscription ends the handlers of a subscription, and reports whether it existed.
func (p *program) removeSubscription(id uint64) bool {
	p.mu.Lock()
	sub := p.subscriptions[id]
	delete(p.subscriptions, id)
	p.mu.Unlock()
	if sub == nil {
		return false
	}

	sub.first.end()
	sub.latest.end()
	return true
}

func (p *program) unsubscribe(m *codec.Message) error {
	if !p.removeSubscription(m.ID) {
		return refusal(wamp.ErrNoSuchSubscription, "no such subscription")
	}

	p.queueResponse(codec.AppendUnsubscribed(nil, p.serializer, m.Request))
	return nil
}
