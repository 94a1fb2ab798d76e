package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/resume"
	"kleeblatt/internal/wamp"
)

// features that this client announces: all of them are in this package's code.
var roles = wamp.Roles{
	Publisher: true, Subscriber: true, Caller: true, Callee: true,
	SubscriberFeatures: wamp.FeatureSubscriptionRevocation,
	CallerFeatures:     wamp.FeatureCallCanceling | wamp.FeatureProgressiveCallResults | wamp.FeatureCallTimeout,
	CalleeFeatures: wamp.FeatureCallCanceling | wamp.FeatureProgressiveCallResults | wamp.FeatureSharedRegistration |
		wamp.FeatureRegistrationRevocation,
}

// session is one WAMP session on one connection. Its reader is the goroutine that calls run.
type session struct {
	client *Client
	wire   wire
	format wamp.Serializer
	url    string
	at     int // of the client's endpoints
	id     uint64
	proof  *auth.Proof
	parser codec.Parser // the reader's
	drain  uint64       // the reader's: the subscription by which the node says that it is about to leave

	resumable bool          // the router announces x_resume
	ordinal   uint64        // counts the client's sessions, from 1
	began     time.Duration // of the client's clock
	expires   time.Duration // when the token of the login expires, on the same clock; 0: never
	positions atomic.Uint64 // the subscription of resume.PositionTopic

	hasPresence bool // the router announces x_presence

	passage           *passage                       // of the wishes of an earlier session; nil: there was none
	leaving, replaced bool                           // the node is about to leave; a later session has taken its place. Under client.mu
	kept              *resume.Session[*Subscription] // under client.mu
	testaments        []*testament                   // under client.mu

	sendMu    sync.Mutex // request ids go out in the order in which they are given (IDS-06)
	request   uint64
	out       []byte // owned by the holder of sendMu
	published bool   // a PUBLISH was sent. Under sendMu
	sealed    bool   // no further PUBLISH may be sent. Under sendMu

	mu          sync.Mutex
	pending     map[uint64]answer          // by request id
	topics      map[uint64][]*Subscription // by subscription id
	procedures  map[uint64]*Registration   // by registration id
	invocations map[uint64]*Invocation     // by request id of the INVOCATION
	queued      []request                  // wait for sendQueued
	moving      int                        // testaments that the next session has not confirmed yet
	life        life
	idle        chan struct{} // finish waits for it

	gone chan struct{} // closed when the session has ended
	left chan struct{} // closed when the router's GOODBYE came
	why  error         // set before gone is closed
}

// answer is told what came of a request: once a final reply or an error (ErrLost when the session ended), before that any
// progressive results. It runs on the reader and must not block longer than its own bound.
type answer func(m *codec.Message, err error) (final bool)

// open dials endpoint i and joins the realm.
func (c *Client) open(ctx context.Context, i int) (*session, error) {
	proof, err := c.cfg.proof(ctx)
	if err != nil {
		return nil, err
	}
	e := c.endpoints[i]
	w, err := dialWire(ctx, e, &c.cfg)
	if err != nil {
		return nil, err
	}
	s := &session{
		client:      c,
		wire:        w,
		format:      c.cfg.Serializer,
		url:         e.url,
		at:          i,
		proof:       proof,
		pending:     map[uint64]answer{},
		topics:      map[uint64][]*Subscription{},
		procedures:  map[uint64]*Registration{},
		invocations: map[uint64]*Invocation{},
		gone:        make(chan struct{}),
		left:        make(chan struct{}),
		life:        life{echo: make(chan struct{})},
	}
	s.outlet().ponged = s.ponged
	if err := s.greet(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

// greet joins the realm before ctx ends, or closes the connection.
func (s *session) greet(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, s.wire.shut)
	err := s.join()
	if !stop() {
		err = errors.Join(context.Cause(ctx), err)
	}
	if err != nil {
		s.wire.shut()
	}
	return err
}

// protocolError is a message that may not come at this point.
type protocolError struct{ typ wamp.MessageType }

func (e *protocolError) Error() string { return "unexpected message " + e.typ.String() }

// receive reads and parses the next message. m aliases the wire's memory until the next call.
func (s *session) receive(m *codec.Message) error {
	frame, err := s.wire.read()
	if err != nil {
		return err
	}
	return s.parser.Parse(s.format, frame, m)
}

// run reads until the session ends, and returns why it did.
func (s *session) run() error {
	stopped := context.AfterFunc(s.client.ctx, s.wire.shut)
	w := s.watch()
	stopRenewing := s.startRenewing()
	err := s.readAll()
	stopRenewing()
	stopped()
	if silence := w.stop(); silence != nil {
		err = silence
	}
	s.wire.shut()
	s.client.withdraw(s)
	s.end(err)
	return err
}

func (s *session) readAll() error {
	var m codec.Message
	for {
		if err := s.receive(&m); err != nil {
			var syntax *codec.SyntaxError
			if errors.As(err, &syntax) {
				s.wire.write(codec.AppendAbort(nil, s.format, wamp.ErrProtocolViolation, err.Error()))
			}
			return err
		}
		if err := s.handle(&m); err != nil {
			return err
		}
	}
}

// end fails all that waits for this session.
func (s *session) end(err error) {
	s.mu.Lock()
	s.why = err
	close(s.gone)
	pending, invocations := s.pending, s.invocations
	queued := s.queued
	s.pending, s.invocations, s.queued = nil, nil, nil
	s.mu.Unlock()
	for _, r := range queued {
		r.answer(nil, ErrLost)
	}
	for _, a := range pending {
		a(nil, ErrLost)
	}
	for _, inv := range invocations {
		inv.cancel(ErrLost)
	}
}

// ended reports whether the session is over.
func (s *session) ended() bool {
	select {
	case <-s.gone:
		return true
	default:
		return false
	}
}

// forget drops a pending request and returns whether it was still pending.
func (s *session) forget(request uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, pending := s.pending[request]
	delete(s.pending, request)
	s.restIfIdle()
	return pending
}

// leave says GOODBYE and waits for the router's.
func (s *session) leave(timeout time.Duration) {
	if s.tell(func(dst []byte) []byte { return codec.AppendGoodbye(dst, s.format, wamp.CloseRealm, "") }) != nil {
		return
	}
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-s.left:
	case <-s.gone:
	case <-t.C:
	}
}
