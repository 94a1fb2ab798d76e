package bench

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// sessionsPerAddress is how many sessions are dialed from one loopback address. Linux has 28,232
// ephemeral ports per address.
const sessionsPerAddress = 25_000

// runIdleFlow runs the Idle flow: many sessions subscribe to one topic each, wait, and then receive
// one event each. The time to open a session, from the TCP connect to WELCOME, is recorded in
// r.latency. The latency of the events is recorded in r.ackLatency.
func (r *run) runIdleFlow(ctx context.Context) error {
	idleSessions := make([]*idleSession, r.cfg.Sessions+len(r.cfg.Client.URLs))

	r.measureFrom.Store(max(r.elapsedNanos(), 1))
	r.beginMeasuring()
	open := func(ctx context.Context, i int) error { return r.openIdleSession(ctx, idleSessions, i) }
	if err := r.forEachConcurrently(ctx, r.cfg.Sessions, open); err != nil {
		return fmt.Errorf("session %d: %w", r.openedSessionCount.Load()+1, err)
	}
	r.measureTo.Store(r.elapsedNanos())
	r.endMeasuring()

	// Open one extra session per URL as a target for probe events. It subscribes last, so once a
	// probe event reaches it, the earlier subscriptions at that URL work as well.
	for i := r.cfg.Sessions; i < len(idleSessions); i++ {
		if err := open(ctx, i); err != nil {
			return err
		}
	}

	r.setPhase("holding")
	r.sleepUnlessStopped(r.cfg.Duration)
	r.resampleMemory()
	if ctx.Err() != nil || r.firstError != nil {
		return nil
	}

	return r.publishToIdleSessions(ctx, idleSessions)
}

// idleSession is one session of the Idle flow.
type idleSession struct {
	session         *client.BareSession
	sequenceTracker sequenceTracker
	probeArrived    chan struct{} // closed when this session receives its first probe event
	receivedProbe   bool
	isProbeTarget   bool
}

func (r *run) idleTopic(i int) string { return fmt.Sprintf("bench.%s.i%d", r.uriRunID, i) }

// openIdleSession opens and subscribes session i, at URL i modulo the number of URLs.
func (r *run) openIdleSession(ctx context.Context, idleSessions []*idleSession, i int) error {
	due := r.elapsedNanos()
	at := i
	if i >= r.cfg.Sessions {
		at = i - r.cfg.Sessions
	}
	b, err := r.openBareSession(ctx, r.sessionOpener, at,
		client.BareOptions{LocalAddr: r.sourceAddr(i), ReadBufferBytes: idleReadBufferBytes})
	if err != nil {
		return err
	}

	w := &idleSession{session: b, probeArrived: make(chan struct{}), isProbeTarget: i >= r.cfg.Sessions}
	if w.isProbeTarget {
		r.openedSessionCount.Add(^uint64(0)) // subtract 1: the extra sessions for probe events are not counted
	} else {
		r.latency.add(r.elapsedNanos() - due)
	}

	b.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribe(dst, b.Serializer(), request, r.idleTopic(i), wamp.Exact)
	})
	if err := flushAndAwaitResponse(b, wamp.Subscribed); err != nil {
		return err
	}

	idleSessions[i] = w
	r.startReceiveLoop(b, func(m *codec.Message) { r.onIdleEvent(w, m) }, func() {})
	return nil
}

// sourceAddr returns the loopback address from which to dial session i. It returns the zero Addr,
// which lets the system choose, if one address has enough ports for all sessions or the router is
// not on IPv4 loopback.
func (r *run) sourceAddr(i int) netip.Addr {
	u, err := url.Parse(r.cfg.Client.URLs[i%len(r.cfg.Client.URLs)])
	if err != nil || r.cfg.Sessions <= sessionsPerAddress {
		return netip.Addr{}
	}

	host := u.Hostname()
	if host == "localhost" {
		host = "127.0.0.1"
	}
	if a, err := netip.ParseAddr(host); err != nil || !a.Is4() || !a.IsLoopback() {
		return netip.Addr{}
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, byte(1 + i/sessionsPerAddress)})
}

func (r *run) onIdleEvent(w *idleSession, m *codec.Message) {
	st, ok := readStamp(m.Payload.Raw)
	switch {
	case m.Type != wamp.Event || !ok:
		return
	case st.seq == probeSeq:
		if !w.receivedProbe {
			w.receivedProbe = true
			close(w.probeArrived)
		}
	default:
		if w.sequenceTracker.record(0) == arrivedTwice {
			r.duplicateCount.Add(1)
			return
		}

		now := r.elapsedNanos()
		r.receivedCount.Add(1)
		r.lastArrivalNanos.Store(now)
		r.ackLatency.add(now - st.dueAt)
	}
}

// publishToIdleSessions publishes once to each session's topic and waits for the events.
func (r *run) publishToIdleSessions(ctx context.Context, idleSessions []*idleSession) error {
	b, err := r.openBareSession(ctx, r.sessionOpener, 0, client.BareOptions{})
	if err != nil {
		return err
	}
	r.openedSessionCount.Add(^uint64(0)) // subtract 1: the publisher's session is not counted
	r.startReceiveLoop(b, func(*codec.Message) {}, func() {})

	body := newStampedPayload(b.Serializer(), max(r.cfg.PayloadBytes, MinPayloadBytes))
	publish := func(i int, seq uint32) error {
		body.writeStamp(messageStamp{0, seq, r.elapsedNanos()})
		_, err := b.QueueRequest(func(dst []byte, request uint64) []byte {
			return codec.AppendPublish(dst, b.Serializer(), request, nil, r.idleTopic(i), body.Payload)
		})
		return err
	}

	for i := r.cfg.Sessions; i < len(idleSessions); i++ {
		sendProbe := func() error {
			if err := publish(i, probeSeq); err != nil {
				return err
			}
			return b.Flush()
		}
		if err := r.probeUntil(idleSessions[i].probeArrived, sendProbe); err != nil {
			return err
		}
	}

	r.setPhase("reaching")
	for i := 0; i < r.cfg.Sessions && r.ctx.Err() == nil; i++ {
		if err := publish(i, 0); err != nil {
			return err
		}
		r.sentCount.Add(1)

		if b.Held() >= flushThresholdBytes || i == r.cfg.Sessions-1 {
			if err := b.Flush(); err != nil {
				r.onSessionLost(b, err)
			}
		}
	}

	r.awaitInFlightMessages(func() bool { return r.receivedCount.Load() >= r.sentCount.Load() || r.ctx.Err() != nil })
	return nil
}

func (r *run) probeUntil(done <-chan struct{}, send func() error) error {
	for deadline := time.Now().Add(probeTimeout); time.Now().Before(deadline); {
		if err := send(); err != nil {
			return err
		}
		select {
		case <-done:
			return nil
		case <-r.ctx.Done():
			return context.Cause(r.ctx)
		case <-time.After(probeInterval):
		}
	}
	return fmt.Errorf("an event did not reach every session within %v", probeTimeout)
}
