package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A Relay is a Client that forwards the parsed messages of another WAMP client, the program. Its
// methods keep the order of the program's requests, and do not wait for their responses. They do
// not retain their messages.
//
// Only one goroutine may forward messages. It must call Flush before it waits for anything else.
// Context, SessionID, Queue and Stop may be called by any goroutine.
type Relay struct {
	client    *Client
	unflushed *session // the session whose writer has messages that wait for Flush, or nil
}

// RelayLogin describes how a Relay joins in the program's name.
type RelayLogin struct {
	// Hello is the program's HELLO. With Config.Credentials, its entries for authentication are
	// ignored.
	Hello codec.HelloDetails
	// Ticket returns the program's ticket, or false if there is none. OnWelcome gets the WELCOME of
	// each session, and must not retain it. Both can be called concurrently.
	Ticket    func() (string, bool)
	OnWelcome func(*codec.Message)
	// Share, if set, limits the messages that wait for the program, besides Config.MaxQueuedBytes.
	Share QueueShare
}

// hello returns the program's details, with the roles and features that the client itself needs.
func (l *RelayLogin) hello(own codec.HelloDetails, credentials *auth.Credentials) codec.HelloDetails {
	details := l.Hello
	if credentials != nil {
		details = own
		details.Agent = l.Hello.Agent
	}

	roles := l.Hello.Roles
	roles.Publisher = true
	roles.Subscriber = true
	roles.Caller = true
	roles.SubscriberFeatures |= wamp.FeatureSubscriptionRevocation | wamp.FeaturePositionParts | wamp.FeatureFinalGaps
	roles.CalleeFeatures |= wamp.FeatureRegistrationRevocation
	roles.Forget(wamp.FeatureProgressiveCallInvocations)

	details.Roles = roles
	details.OmitsRealm = l.Hello.OmitsRealm
	return details
}

func (l *RelayLogin) ticketCredentials() *auth.Credentials {
	ticket, ok := l.Ticket()
	if !ok {
		return nil
	}
	return &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(ticket)}
}

// endsRelay reports whether a router has ended a session because of its client, and not because of
// the node's own state. The program must learn of that, so the relay does not reconnect.
func endsRelay(err error) bool {
	if goodbye, ok := errors.AsType[*GoodbyeError](err); ok {
		return goodbye.Reason != wamp.CloseSystemShutdown && goodbye.Reason != wamp.CloseDisksUnavailable
	}
	return isPermanent(err)
}

// HasLeftMinority reports whether the notice Lost is about a move out of a minority.
func (n Notice) HasLeftMinority() bool { return errors.Is(n.Err, errMinority) }

// DialRelay is like Dial. The client moves off draining nodes, and delivers its notices in order.
func DialRelay(ctx context.Context, cfg Config, login *RelayLogin) (*Relay, error) {
	cfg.relay = login
	cfg.MoveOnDrain = true
	cfg.NotifyInOrder = true

	c, err := Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &Relay{client: c}, nil
}

// Context returns a context that ends with the relay. If a router has ended the relay, the
// callbacks that were queued before have run by then. Its cause is the reason.
func (r *Relay) Context() context.Context { return r.client.dispatchCtx }

// SessionID returns the id of the current session, or 0 if there is none.
func (r *Relay) SessionID() uint64 { return r.client.SessionID() }

// AwaitSessionID is like SessionID, but waits for a session. It returns an id that no session has
// if ctx or the relay ends first. Only the forwarding goroutine may call it.
func (r *Relay) AwaitSessionID(ctx context.Context) uint64 {
	r.Flush()
	s, err := r.client.awaitSession(ctx)
	if err != nil {
		return wamp.MaxID
	}
	return s.id
}

// Queue runs f on the goroutine that runs the event handlers, behind all earlier events. The bytes
// count towards Config.MaxQueuedBytes until then. Queue does not block.
func (r *Relay) Queue(f func(), bytes int) { r.client.callbacks.put(f, eventOverheadBytes+bytes) }

// ResumeReading makes the client check RelayLogin.Share again. Any goroutine may call it.
func (r *Relay) ResumeReading() { r.client.backlog.wakeReaders() }

// Stop ends the relay at once, and with it all waits.
func (r *Relay) Stop(cause error) { r.client.cancel(cause) }

// Flush starts to write the forwarded messages.
func (r *Relay) Flush() {
	if s := r.unflushed; s != nil {
		r.unflushed = nil
		s.awaitsFlush.Store(false)
		s.sendQueuedRequests()
	}
}

// deferWrites leaves the queued requests of s to Flush, which saves the start of a goroutine for
// each publication. s may be nil.
func (r *Relay) deferWrites(s *session) {
	if r.unflushed == s {
		return
	}

	r.Flush()
	r.unflushed = s
	if s != nil {
		s.awaitsFlush.Store(true)
	}
}

// lockWriter waits until the writer of s has capacity, and locks it until unlockWriter.
func (r *Relay) lockWriter(ctx context.Context, s *session) error {
	r.deferWrites(s)
	return s.lockWriterWithCapacity(ctx)
}

// unlockWriter leaves the write of a small batch to Flush, so that further messages can join it.
func (r *Relay) unlockWriter(s *session) {
	if s.writer.isFull() {
		s.writer.unlock(false)
		return
	}

	s.writer.mu.Unlock()
}

// Publish forwards a PUBLISH like a publication with Once. It waits while too many others are
// unacknowledged. Unless it fails, onResponse gets the outcome, and must not block.
func (r *Relay) Publish(m *codec.Message, onResponse func(publication uint64, err error)) error {
	c := r.client
	message := publishMessage{
		topic:      string(m.URI),
		payload:    clonePayload(c.cfg.Serializer, m.Payload).Payload,
		options:    relayedPublishOptions(m),
		serializer: c.cfg.Serializer,
	}
	pub := &publication{publishMessage: message, retries: true, onDone: onResponse, listBytes: len(m.Dict)}
	if pub.options.Retain {
		c.recordValue(pub.topic, pub.payload, pub.options)
	}

	tryToQueue := func(isStalled bool) bool {
		if c.Err() != nil || c.enqueuePublication(pub, isStalled) != nil {
			return false
		}
		c.publications.makeCallsFollow(pub)
		c.sendDuePublications(false)
		return true
	}

	r.deferWrites(c.currentSession())
	c.mu.Lock()
	isQueued := tryToQueue(isClosed(c.backlog.stalled()))
	c.mu.Unlock()
	if isQueued {
		return nil
	}

	r.Flush()
	return c.awaitQueue(c.ctx, false, tryToQueue)
}

// relayedPublishOptions copies the options of a PUBLISH, except for those that Once replaces.
func relayedPublishOptions(m *codec.Message) *codec.PublishOptions {
	o := &m.Options
	if o.Has&^codec.OptAcknowledge == 0 && m.Pass.N == 0 {
		return acknowledgedPublishOptions
	}

	// An empty list differs from a missing one.
	ids := func(opt codec.Opt, list []uint64) []uint64 {
		if o.Has&opt == 0 {
			return nil
		}
		return append([]uint64{}, list...)
	}
	names := func(opt codec.Opt, list [][]byte) []string {
		if o.Has&opt == 0 {
			return nil
		}
		copied := make([]string, len(list))
		for i, name := range list {
			copied[i] = string(name)
		}
		return copied
	}

	return &codec.PublishOptions{
		Acknowledge:      true,
		DiscloseMe:       o.DiscloseMe,
		IncludeMe:        o.Has&codec.OptExcludeMe != 0 && !o.ExcludeMe,
		Retain:           o.Retain || o.RetainRequired || o.RetainFor != 0,
		RetainRequired:   o.RetainRequired,
		RetainForMillis:  o.RetainFor,
		Exclude:          ids(codec.OptExclude, o.Exclude),
		Eligible:         ids(codec.OptEligible, o.Eligible),
		ExcludeAuthID:    names(codec.OptExcludeAuthID, o.ExcludeAuthID),
		ExcludeAuthRole:  names(codec.OptExcludeAuthRole, o.ExcludeAuthRole),
		EligibleAuthID:   names(codec.OptEligibleAuthID, o.EligibleAuthID),
		EligibleAuthRole: names(codec.OptEligibleAuthRole, o.EligibleAuthRole),
		ExtraOptions:     codec.Passthrough{N: m.Pass.N, Raw: bytes.Clone(m.Pass.Raw)},
	}
}

// forward sends m in the session s with another request id, unless s has ended.
func (r *Relay) forward(s *session, requestID uint64, m *codec.Message) error {
	if s.hasEnded() {
		return ErrLost
	}
	if err := r.lockWriter(r.client.ctx, s); err != nil {
		return err
	}
	defer r.unlockWriter(s)

	renumbered := *m
	renumbered.Request = requestID
	return s.addMessage(func(dst []byte) []byte { return codec.AppendMessage(dst, s.serializer, &renumbered) })
}

// RelayedSubscriber receives what happens to a subscription of a Relay. Its methods run on the
// goroutine of Relay.Queue. Events can precede OnResponse, which can then still report an error.
type RelayedSubscriber interface {
	OnResponse(subscription uint64, err error)
	OnEvent(Event)
	OnGap(Gap)
	OnRevoked(reason string)
}

// Subscribe forwards a SUBSCRIBE like a subscription with Keep.
func (r *Relay) Subscribe(m *codec.Message, to RelayedSubscriber) (*Subscription, error) {
	c := r.client
	o := &m.Options
	match, ok := wamp.ParseMatch(o.Match)
	if !ok && o.Has&codec.OptMatch != 0 {
		return nil, InvalidRequestf("match must be exact, prefix or wildcard")
	}

	sub, err := c.startSubscription(c.ctx, string(m.URI), &SubscribeOptions{
		Match:              match,
		Keep:               true,
		GetRetained:        o.GetRetained,
		NewestOnlyInterval: millisToDuration(o.Newest),
		Custom:             barrierOption(o),
		OnGap:              to.OnGap,
		OnNotice: func(n Notice) {
			if n.Kind == Revoked {
				to.OnRevoked(revocationReason(n.Err))
			}
		},
	}, to.OnEvent)
	if err != nil {
		return nil, err
	}

	r.afterFirstResponse(sub.firstResponse, func(err error) {
		c.mu.Lock()
		id := sub.id
		c.mu.Unlock()
		r.Queue(func() { to.OnResponse(id, err) }, 0)
	})
	return sub, nil
}

func revocationReason(err error) string {
	if uri := URIOf(err); uri != "" {
		return uri
	}
	return strings.TrimPrefix(err.Error(), ErrRevoked.Error()+": ")
}

func barrierOption(o *codec.Options) map[string]any {
	if o.Has&codec.OptBarrier == 0 {
		return nil
	}
	return map[string]any{wamp.OptionBarrier: o.Barrier}
}

// afterFirstResponse calls f with the outcome of a first SUBSCRIBE or REGISTER, unless the client
// ends first.
func (r *Relay) afterFirstResponse(first <-chan error, f func(error)) {
	c := r.client
	c.goroutines.Go(func() {
		select {
		case err := <-first:
			f(err)
		case <-c.ctx.Done():
		}
	})
}

// Unsubscribe ends a subscription without waiting for the router. Any goroutine may call it.
func (r *Relay) Unsubscribe(sub *Subscription) {
	c := r.client
	sub.hasEnded.Store(true)

	c.mu.Lock()
	defer c.unlockAndRunDeferred()
	c.dropSubscription(sub).releaseSubscription(sub)
}

// RelayedCallee receives what happens to a registration of a Relay. Its methods run on the client's
// goroutines, and must not block. Invocations can precede OnResponse.
type RelayedCallee interface {
	OnResponse(registration uint64, err error)
	// OnInvocation must not retain m. Each invocation needs a final Relay.Respond, or Discard.
	OnInvocation(inv *Invocation, m *codec.Message)
	// OnInterrupt reports an INTERRUPT. The end of the invocation's session counts as one with the
	// mode killnowait.
	OnInterrupt(inv *Invocation, mode wamp.CancelMode)
	OnRevoked(reason string)
}

// Register forwards a REGISTER. If the registration later loses a conflict, the client requests it
// again until the procedure is free.
func (r *Relay) Register(m *codec.Message, to RelayedCallee) (*Registration, error) {
	c := r.client
	o := &m.Options
	match, isMatch := wamp.ParseMatch(o.Match)
	invoke, isInvoke := wamp.ParseInvoke(o.Invoke)
	switch {
	case !isMatch && o.Has&codec.OptMatch != 0:
		return nil, InvalidRequestf("match must be exact, prefix or wildcard")
	case !isInvoke && o.Has&codec.OptInvoke != 0:
		return nil, InvalidRequestf("invoke must be single, roundrobin, random, first or last")
	}

	reg, err := c.startRegistration(c.ctx, string(m.URI), &RegisterOptions{
		Match:           match,
		Invoke:          invoke,
		Concurrency:     o.Concurrency,
		ForceReregister: o.ForceReregister,
		LateResponse:    o.LateResponse,
		Rotate:          o.Rotate,
		Shard:           string(o.Shard),
		DiscloseCaller:  o.DiscloseCaller,
		Custom:          barrierOption(o),
		forwardTimeout:  o.ForwardTimeout,
		relayedTo:       to,
	}, nil)
	if err != nil {
		return nil, err
	}

	r.afterFirstResponse(reg.firstResponse, func(err error) {
		if err != nil {
			reg.Unregister(c.ctx)
		}
		to.OnResponse(reg.ID(), err)
	})
	return reg, nil
}

// ID returns the id that the router has given the registration in the latest session.
func (r *Registration) ID() uint64 {
	r.client.mu.Lock()
	defer r.client.mu.Unlock()
	return r.id
}

// Unregister ends a registration, and waits for the router's response if there is a session.
func (r *Relay) Unregister(reg *Registration) {
	r.Flush()
	reg.Unregister(r.client.ctx)
}

// Forget ends a registration without a message, because another one has the same id.
func (r *Relay) Forget(reg *Registration) { r.client.dropRegistration(reg) }

func (s *session) relayInvocation(reg *Registration, m *codec.Message) {
	inv := &Invocation{session: s, requestID: m.Request}
	if !inv.takeConcurrencySlot(reg) {
		inv.freeConcurrencySlot()
		s.failInvocation(m.Request, wamp.ErrUnavailable, Args(reg.busyText()))
		return
	}

	to := reg.options.relayedTo
	inv.cancel = func(cause error) {
		if cause != nil && s.hasEnded() {
			to.OnInterrupt(inv, wamp.CancelKillNoWait)
		} else if cause != nil {
			to.OnInterrupt(inv, inv.interruptMode)
		}
	}

	s.mu.Lock()
	s.invocations[m.Request] = inv
	s.mu.Unlock()
	to.OnInvocation(inv, m)
}

// Respond forwards the YIELD or ERROR of an invocation. It returns false if it has declined the
// invocation instead, because the response is too large.
func (r *Relay) Respond(inv *Invocation, m *codec.Message) bool {
	if !m.Options.Progress {
		inv.freeConcurrencySlot()
	}

	err := r.forward(inv.session, inv.requestID, m)
	if errors.Is(err, ErrTooLarge) {
		inv.Decline(wamp.ErrPayloadSizeExceeded, "the callee's response cannot be sent: "+err.Error())
		return false
	}

	if !m.Options.Progress {
		inv.Discard()
	}
	return true
}

// IsLost reports whether the invocation's session has ended.
func (inv *Invocation) IsLost() bool { return inv.session.hasEnded() }

// Decline ends a relayed invocation with an ERROR. It does not block.
func (inv *Invocation) Decline(uri, text string) {
	inv.freeConcurrencySlot()
	inv.session.failInvocation(inv.requestID, uri, Args(text))
	inv.Discard()
}

// Discard ends a relayed invocation whose response the router does not expect.
func (inv *Invocation) Discard() { inv.session.dropInvocation(inv) }

// AwaitPublications waits until the router has responded to all publications, or the relay ends. It
// returns the number of those without a response. If that takes long, it ends the
// registrations, so that the program's successor can have them.
func (r *Relay) AwaitPublications() (unacknowledged int) {
	c := r.client
	r.Flush()

	unregister := time.AfterFunc(goodbyeTimeout, func() {
		c.mu.Lock()
		registrations := slices.Clone(c.registrations)
		c.mu.Unlock()

		for _, reg := range registrations {
			reg.Unregister(c.ctx)
		}
	})
	defer unregister.Stop()

	q := &c.publications
	c.awaitQueue(c.ctx, false, func(bool) bool { return q.isSettled() })

	c.mu.Lock()
	defer c.mu.Unlock()
	return q.Len() + q.lostCount
}

// AnsweredPublications returns the number of publications that have ended. Any goroutine may call
// it.
func (r *Relay) AnsweredPublications() uint64 {
	r.client.mu.Lock()
	defer r.client.mu.Unlock()
	return r.client.publications.endedCount
}

// Close is like Client.Close.
func (r *Relay) Close() { r.client.Close() }
