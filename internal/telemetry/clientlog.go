package telemetry

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"kleeblatt/internal/alarm"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/hook"
	"kleeblatt/internal/logsample"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

const (
	// maxClientText bounds a client's text in a log line, in bytes.
	maxClientText = 200
	// maxCauseText bounds a cause that only operators see, which also names what the configuration expects.
	maxCauseText = 3 * maxClientText
)

// ClientLog writes the log lines that clients cause. Thousands can do so in a second, so only the first of each kind
// get a line of their own.
type ClientLog struct {
	Log     *slog.Logger
	Sampler *logsample.Sampler // nil: every line is written
}

// Ended logs why a session has ended or a login has failed. now is the time of the client's loop.
func (l ClientLog) Ended(e *worker.End, c *Client, now int64) {
	describe := sessionEnd
	if e.Session == 0 {
		describe = loginFailure
	}
	level, what, why := describe(e)
	ctx, authID := context.Background(), auth.LoggedAuthID(e.AuthID)
	if e.Session == 0 && c.quiet && !e.Untold || !l.Log.Enabled(ctx, slog.LevelDebug) && !l.Sampler.Allow(level, what, c.key(), authID) {
		return
	}
	line := make([]slog.Attr, 0, 8)
	add := func(key, text string) {
		if text != "" {
			line = append(line, slog.String(key, logsample.Truncate(text, maxClientText)))
		}
	}
	if e.Untold {
		line = append(line, slog.String("why", logsample.Truncate(why, maxCauseText)))
	} else {
		add("why", why)
	}
	add("reason", e.Reason)
	add("by", e.By)
	add("authid", authID)
	add("realm", e.Realm)
	add("address", c.String())
	if e.Session != 0 {
		lasted := time.Duration(now - int64(c.since)*tenth)
		line = append(line, slog.Uint64("session", e.Session), slog.String("lasted", alarm.Duration(lasted)))
	}
	l.Log.LogAttrs(ctx, level, what, line...)
}

var deniedMessages = [auth.ActionBound]string{
	auth.Call: "call denied", auth.Register: "register denied", auth.Publish: "publish denied", auth.Subscribe: "subscribe denied",
}

// Denied logs a request that a session is not authorized to make.
func (l ClientLog) Denied(d worker.Denial, c *Client) {
	what := deniedMessages[d.Action]
	if !l.Log.Enabled(context.Background(), slog.LevelDebug) && !l.Sampler.Allow(slog.LevelWarn, what, c.key(), d.AuthID) {
		return
	}
	l.Log.Warn(what, "uri", logsample.Truncate(d.URI, maxClientText), "why", logsample.Truncate(d.Rule, maxCauseText),
		"authid", logsample.Truncate(auth.LoggedAuthID(d.AuthID), maxClientText), "realm", d.Realm, "address", c.String(), "session", d.Session)
}

// AdminRejected logs a request to the admin port that had no valid token. unreadable is set if nobody can have one.
func (l ClientLog) AdminRejected(from string, unreadable error) {
	const rejected, unusable = "admin request rejected: missing or wrong token", "the admin token file is unusable"
	switch c := NewClient(from, false, 0); {
	case unreadable == nil && l.Sampler.Allow(slog.LevelWarn, rejected, c.key(), ""):
		l.Log.Warn(rejected, "address", c.String())
	case unreadable != nil && l.Sampler.Allow(slog.LevelError, unusable, 0, ""):
		l.Log.Error(unusable, "err", unreadable)
	}
}

// ProgramHook is the name of the embedding program's hook in metrics and logs. No plugin has a space in its name.
const ProgramHook = "this program"

// PluginOutput returns the log function for the instances of a plugin.
func (l ClientLog) PluginOutput(name string) func(text string) {
	what := "plugin " + name + " logged"
	return func(text string) {
		if text = logsample.Truncate(text, maxCauseText); l.Sampler.Allow(slog.LevelInfo, what, 0, text) {
			l.Log.Info(what, "text", text)
		}
	}
}

var hookKinds = [...]string{hook.Publish: "publish", hook.Call: "call", hook.Testament: "testament"}

// Verdict logs a hook's verdict that has affected a message, or would have.
func (l ClientLog) Verdict(j *worker.Judgement, c *Client) {
	who := "plugin " + j.Judge
	if j.Judge == ProgramHook {
		who = "the hook of " + ProgramHook
	}
	level, what := slog.LevelInfo, who+" refused a message"
	switch {
	case j.Failed:
		level, what = slog.LevelWarn, who+" failed to evaluate a message"
	case j.ReportOnly && j.Action == hook.Drop:
		what = who + " would have dropped a message"
	case j.ReportOnly && j.Action == hook.Replace:
		what = who + " would have changed a message"
	case j.ReportOnly:
		what = who + " would have refused a message"
	}
	if !l.Sampler.Allow(level, what, c.key(), j.AuthID) {
		return
	}
	line := []slog.Attr{slog.String("message", hookKinds[j.Kind]), slog.String("uri", logsample.Truncate(j.URI, maxClientText))}
	for _, a := range []slog.Attr{slog.String("error", j.Error), slog.String("text", logsample.Truncate(j.Text, maxCauseText))} {
		if a.Value.String() != "" {
			line = append(line, a)
		}
	}
	line = append(line, slog.String("authid", logsample.Truncate(j.AuthID, maxClientText)), slog.String("realm", j.Realm),
		slog.String("address", c.String()), slog.Uint64("session", j.Session))
	l.Log.LogAttrs(context.Background(), level, what, line...)
}

// loginFailure returns the message, of which there are few, and the details for a client that could not join.
func loginFailure(e *worker.End) (level slog.Level, what, why string) {
	switch {
	case e.Cause == worker.EndGaveUp:
		return slog.LevelWarn, "login failed: the client aborted", ""
	case e.Reason == wamp.CloseSystemShutdown:
		return slog.LevelDebug, "login failed: this node is shutting down", ""
	}
	return slog.LevelWarn, "login failed: " + words(e.Reason), e.Text
}

// words returns the last component of a router's URI, with spaces.
func words(uri string) string {
	return strings.ReplaceAll(uri[strings.LastIndexByte(uri, '.')+1:], "_", " ")
}

// sessionEnd is the same for a session that has ended.
func sessionEnd(e *worker.End) (level slog.Level, what, why string) {
	switch e.Cause {
	case worker.EndLeft:
		return slog.LevelDebug, "session ended: the client sent GOODBYE", ""
	case worker.EndLost:
		return connectionEnd(e.Lost)
	case worker.EndGaveUp:
		return slog.LevelInfo, "session ended: the client aborted it", ""
	case worker.EndSlow:
		return slog.LevelInfo, "session ended: the client reads too slowly and its outbox is full (limits.outbox)", ""
	case worker.EndKilled:
		return slog.LevelInfo, "session ended: killed", e.Text
	case worker.EndReloaded:
		return slog.LevelInfo, "session ended: the new configuration revokes its access", e.Text
	}
	if e.Reason == wamp.CloseSystemShutdown {
		return slog.LevelDebug, "session ended: this node is shutting down", ""
	}
	return slog.LevelInfo, "session ended by this node: " + words(e.Reason), e.Text
}

// connectionEnd is the same for a session whose connection has closed.
func connectionEnd(err error) (level slog.Level, what, why string) {
	const lost = "session ended: connection lost"
	switch {
	case err == nil:
		return slog.LevelDebug, "session ended: the client closed its connection", ""
	case errors.Is(err, transport.ErrNoPong):
		return slog.LevelInfo, "session ended: ping timeout (limits.ping, limits.pong)", ""
	case errors.Is(err, io.ErrUnexpectedEOF):
		return slog.LevelInfo, lost, "the client or a proxy closed the connection unexpectedly"
	}
	return slog.LevelInfo, lost, strings.TrimPrefix(err.Error(), "transport: ")
}

const tenth = int64(100 * time.Millisecond)

// Client is what the log needs to know about a connection after it has closed. There is one for each connection, so it is
// small.
type Client struct {
	address [16]byte // zero for a Unix socket or an unknown address
	port    uint16
	quiet   bool   // see transport.Client
	since   uint32 // in tenths of a second on the loops' clock
}

// NewClient takes an address, whose port may be missing behind a proxy.
func NewClient(address string, quiet bool, now int64) Client {
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		ip, _ := netip.ParseAddr(address)
		a = netip.AddrPortFrom(ip, 0)
	}
	return Client{address: a.Addr().As16(), port: a.Port(), quiet: quiet, since: uint32(now / tenth)}
}

// IP returns the client's address, which is unspecified if it has none.
func (c *Client) IP() netip.Addr { return netip.AddrFrom16(c.address).Unmap() }

func (c *Client) key() uint64 {
	key, _ := transport.AddressKey(c.IP())
	return key
}

func (c *Client) String() string {
	switch ip := c.IP(); {
	case ip.IsUnspecified():
		return "unix"
	case c.port == 0:
		return ip.String()
	default:
		return netip.AddrPortFrom(ip, c.port).String()
	}
}
