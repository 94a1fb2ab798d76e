package sidecar

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const sessionEndedText = "the session has ended"

// ending is the reason for which the sidecar ends a session or refuses a login.
type ending struct {
	reason, text string
	isTransient  bool // the program should connect again
}

func (e ending) String() string { return e.reason + ": " + e.text }

var endShutdown = ending{wamp.CloseSystemShutdown, "the sidecar is shutting down", true}

func violation(text string) ending { return ending{reason: wamp.ErrProtocolViolation, text: text} }

// endingOf returns the router's own reason if err has one. Any other error means that no node can
// be reached.
func endingOf(err error) ending {
	if abort, ok := errors.AsType[*client.AbortError](err); ok {
		isTransient := abort.Reason == wamp.CloseSystemShutdown || abort.Reason == wamp.ErrUnavailable
		return ending{abort.Reason, abort.Message, isTransient}
	}
	if goodbye, ok := errors.AsType[*client.GoodbyeError](err); ok {
		return ending{reason: goodbye.Reason, text: goodbye.Message}
	}
	return ending{wamp.ErrNetworkFailure, "the sidecar cannot reach a node: " + err.Error(), true}
}

// end sends the program the reason for the end of its session, and closes its connection. Any
// goroutine may call it, and only the first call counts.
func (p *program) end(e ending) {
	p.lifecycleMu.Lock()
	if p.hasEnded.Swap(true) {
		p.lifecycleMu.Unlock()
		return
	}

	isWelcomed := p.isWelcomed.Load()
	switch {
	case e.isTransient && (!isWelcomed || p.takesGoodbyeAsFinal.Load()):
		// The program reconnects only after a lost connection. The close frame has the reason.
		p.conn.close(nil, e.String())
	case !isWelcomed || e.reason == wamp.ErrProtocolViolation:
		p.conn.close(p.encodeEnding(codec.AppendAbort, e), e.String())
	default:
		p.conn.part(p.encodeEnding(codec.AppendGoodbye, e), e.String())
	}
	p.lifecycleMu.Unlock()

	p.onDeparture()

	switch {
	case e == endShutdown:
	case isWelcomed:
		p.log(slog.LevelWarn, "ended the session of a program", "reason", e.reason, "message", e.text)
	default:
		p.log(slog.LevelWarn, "refused a program", "reason", e.reason, "message", e.text)
	}
}

// disconnect closes the program's connection, after the reason if end has been called.
func (p *program) disconnect() {
	p.lifecycleMu.Lock()
	defer p.lifecycleMu.Unlock()

	p.conn.close(nil, sessionEndedText)
}

// encodeEnding returns an ABORT or GOODBYE, without its text if that is too long for the program.
func (p *program) encodeEnding(appendMessage func([]byte, wamp.Serializer, string, string) []byte, e ending) []byte {
	if message := appendMessage(nil, p.serializer, e.reason, e.text); len(message) <= p.conn.maxMessageBytes {
		return message
	}
	return appendMessage(nil, p.serializer, e.reason, "")
}

// endSoon calls end after a random delay, for a cause that reaches the programs of all sidecars at
// once. They then neither reload their state together, nor leave their procedures without a callee.
// Only the dispatcher may call it.
func (p *program) endSoon(e ending) {
	if p.endTimer == nil {
		p.endTimer = time.AfterFunc(rand.N(p.sidecar.cfg.CloseSpread), func() {
			p.relay.Queue(func() { p.end(e) }, 0)
		})
	}
}

// onNotice follows the client's connection. It runs on the dispatcher.
func (p *program) onNotice(n client.Notice) {
	switch n.Kind {
	case client.Connected:
		p.endOutage()
		p.log(slog.LevelInfo, "a program has a session at a node", "url", n.URL, "node_session", n.Session)
	case client.Lost:
		p.beginOutage(n.Err)
		p.withdrawOrphanedCalls()
		if n.HasLeftMinority() {
			p.minoritySessions = append(p.minoritySessions, n.Session)
		} else {
			p.minoritySessions = nil
		}
		p.log(slog.LevelWarn, "lost the connection to a node", "url", n.URL, "error", n.Err)
	case client.Unreached:
		p.onDialFailure(n.Err)
	case client.Refused:
		p.log(slog.LevelWarn, "a node has refused a request, which the sidecar repeats", "uri", n.Name, "error", n.Err)
	case client.Revoked:
		p.log(slog.LevelWarn, "a node has revoked a grant", "uri", n.Name, "error", n.Err)
	case client.UserChanged:
		p.end(ending{reason: wamp.ErrUserChanged, text: n.Err.Error()})
	}
}

func (p *program) beginOutage(cause error) {
	p.endOutage()
	p.lastDialErr.Store(&cause)

	timeout := p.sidecar.cfg.OutageTimeout
	p.outageTimer = time.AfterFunc(timeout, func() {
		// The notice Connected can be waiting for a slow program.
		if p.relay.Context().Err() == nil && p.relay.SessionID() == 0 {
			p.relay.Stop(fmt.Errorf("no session for %v: %w", timeout, *p.lastDialErr.Load()))
		}
	})
}

func (p *program) endOutage() {
	if p.outageTimer != nil {
		p.outageTimer.Stop()
		p.outageTimer = nil
	}
}

// onDialFailure ends the session if the cluster has rejected its credentials. Other refusals can
// pass, for example when the authenticator has reconnected, so they count only at the end of the
// outage.
func (p *program) onDialFailure(err error) {
	if p.outageTimer == nil { // the login reports its own failures, and a draining node still serves the program
		return
	}

	if client.HasURI(err, wamp.ErrAuthenticationDenied) || client.HasURI(err, wamp.ErrNotAuthorized) {
		p.relay.Stop(err)
		return
	}

	// A refusal explains more than an unreachable node.
	if !endingOf(err).isTransient || endingOf(*p.lastDialErr.Load()).isTransient {
		p.lastDialErr.Store(&err)
	}
}
