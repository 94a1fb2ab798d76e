package telemetry

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/logsample"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

const (
	// maxClientTextBytes bounds a client's text in a log line, in bytes.
	maxClientTextBytes = 200
	// maxCauseTextBytes limits the logged explanation of a failure, in bytes. It is larger than
	// maxClientTextBytes, because an explanation may contain both the client's text and the values
	// that the configuration expects.
	maxCauseTextBytes = 3 * maxClientTextBytes
)

// ClientLog writes the log lines that clients cause. Clients can cause thousands of lines per
// second, so only the first few of each kind are written individually.
type ClientLog struct {
	Log     *slog.Logger
	Sampler *logsample.Sampler // limits the number of similar lines; if nil, every line is written

	LoginFailures *LoginFailures // also gets the failed logins, unless it is nil
	Lockouts      *Lockouts      // likewise
}

// LogSessionEnd logs why a session has ended or a login has failed. The now parameter is the
// current time on the clock of the client's event loop.
func (l ClientLog) LogSessionEnd(e *session.End, c *Client, now int64) {
	describe := describeSessionEnd
	if e.Session == 0 {
		if c.suppressLoginFailures && !e.Untold {
			return
		}
		describe = describeLoginFailure
		l.LoginFailures.record(c.IP(), e)
	}
	l.Lockouts.recordEnd(e, c, now)

	level, message, reason := describe(e)
	ctx := context.Background()
	authID := auth.LoggedAuthID(e.AuthID)
	if !l.Log.Enabled(ctx, slog.LevelDebug) && !l.Sampler.Allow(level, message, c.addressKey(), authID) {
		return
	}

	logAttrs := make([]slog.Attr, 0, 8)
	add := func(key, text string) {
		if text != "" {
			logAttrs = append(logAttrs, slog.String(key, logsample.Truncate(text, maxClientTextBytes)))
		}
	}

	if e.Untold {
		logAttrs = append(logAttrs, slog.String("why", logsample.Truncate(reason, maxCauseTextBytes)))
	} else {
		add("why", reason)
	}
	add("reason", e.Reason)
	add("by", e.By)
	add("authid", authID)
	add("realm", e.Realm)
	add("address", c.String())
	if e.Session != 0 {
		sessionDuration := time.Duration(now - int64(c.connectedAtDeciseconds)*tenthOfSecond)
		logAttrs = append(logAttrs, slog.Uint64("session", e.Session),
			slog.String("lasted", alarm.FormatDuration(sessionDuration)))
	}

	l.Log.LogAttrs(ctx, level, message, logAttrs...)
}

var denialMessageByAction = [auth.NumActions]string{
	auth.Call: "call denied", auth.Register: "register denied", auth.Publish: "publish denied",
	auth.Subscribe: "subscribe denied",
}

// LogDenial logs a request that a session is not authorized to make.
func (l ClientLog) LogDenial(d session.Denial, c *Client) {
	message := denialMessageByAction[d.Action]
	if !l.Log.Enabled(context.Background(), slog.LevelDebug) &&
		!l.Sampler.Allow(slog.LevelWarn, message, c.addressKey(), d.AuthID) {
		return
	}
	l.Log.Warn(message, "uri", logsample.Truncate(d.URI, maxClientTextBytes),
		"why", logsample.Truncate(d.Rule, maxCauseTextBytes),
		"authid", logsample.Truncate(auth.LoggedAuthID(d.AuthID), maxClientTextBytes), "realm", d.Realm,
		"address", c.String(), "session", d.Session)
}

// LogUnreadMessages logs that at least count messages of a client were dropped with its connection.
func (l ClientLog) LogUnreadMessages(count int, c *Client) {
	const message = "a client's waiting messages were dropped: its connection was reset"
	if l.Sampler.Allow(slog.LevelWarn, message, c.addressKey(), "") {
		l.Log.Warn(message, "at_least", count, "address", c.String(),
			"remedy", "wait for an acknowledgement or GOODBYE before closing")
	}
}

// LogAdminRejection logs a request to the admin port that had no valid token. The error parameter
// is not nil if the node could not read its token file.
func (l ClientLog) LogAdminRejection(from string, tokenReadErr error) {
	const rejected, unusable = "admin request rejected: missing or wrong token", "the admin token file is unusable"
	switch c := NewClient(from, false, 0); {
	case tokenReadErr == nil && l.Sampler.Allow(slog.LevelWarn, rejected, c.addressKey(), ""):
		l.Log.Warn(rejected, "address", c.String())
	case tokenReadErr != nil && l.Sampler.Allow(slog.LevelError, unusable, 0, ""):
		l.Log.Error(unusable, "err", tokenReadErr)
	}
}

// EmbedderHookName is the name under which the hook of a program that embeds the node appears in
// metrics and logs. It cannot collide with a plugin's name, because those contain no spaces.
const EmbedderHookName = "this program"

// PluginLogFunc returns the log function for the instances of a plugin.
func (l ClientLog) PluginLogFunc(name string) func(text string) {
	message := "plugin " + name + " logged"
	return func(text string) {
		text = logsample.Truncate(text, maxCauseTextBytes)
		if l.Sampler.Allow(slog.LevelInfo, message, 0, text) {
			l.Log.Info(message, "text", text)
		}
	}
}

var hookKindNames = [...]string{hook.Publish: "publish", hook.Call: "call", hook.Testament: "testament"}

// LogHookVerdict logs that a hook has refused a message or failed to evaluate it. For a hook in
// report_only mode, whose verdicts are not enforced, it logs the action that the hook would have
// taken.
func (l ClientLog) LogHookVerdict(j *worker.HookReport, c *Client) {
	subject := "plugin " + j.HookName
	if j.HookName == EmbedderHookName {
		subject = "the hook of " + EmbedderHookName
	}

	level := slog.LevelInfo
	message := subject + " refused a message"
	switch {
	case j.Failed:
		level = slog.LevelWarn
		message = subject + " failed to evaluate a message"
	case j.ReportOnly && j.Action == hook.Drop:
		message = subject + " would have dropped a message"
	case j.ReportOnly && j.Action == hook.Replace:
		message = subject + " would have changed a message"
	case j.ReportOnly:
		message = subject + " would have refused a message"
	}

	if !l.Sampler.Allow(level, message, c.addressKey(), j.AuthID) {
		return
	}

	line := []slog.Attr{
		slog.String("message", hookKindNames[j.Kind]),
		slog.String("uri", logsample.Truncate(j.URI, maxClientTextBytes)),
	}
	for _, a := range []slog.Attr{
		slog.String("error", j.Error), slog.String("text", logsample.Truncate(j.Text, maxCauseTextBytes)),
	} {
		if a.Value.String() != "" {
			line = append(line, a)
		}
	}
	line = append(line, slog.String("authid", logsample.Truncate(j.AuthID, maxClientTextBytes)),
		slog.String("realm", j.Realm),
		slog.String("address", c.String()), slog.Uint64("session", j.Session))
	l.Log.LogAttrs(context.Background(), level, message, line...)
}

// describeLoginFailure returns the log level, message and reason for a failed login. Details go
// into the reason and not into the message, because the log sampler limits the number of lines for
// each distinct message.
func describeLoginFailure(e *session.End) (level slog.Level, message, reason string) {
	switch {
	case e.Cause == session.EndAborted:
		return slog.LevelWarn, "login failed: the client aborted", ""
	case e.Reason == wamp.CloseSystemShutdown:
		return slog.LevelDebug, "login failed: this node is shutting down", ""
	}
	return slog.LevelWarn, "login failed: " + uriToWords(e.Reason), e.Text
}

// uriToWords returns the last component of a router's error URI, with spaces instead of
// underscores.
func uriToWords(uri string) string {
	return strings.ReplaceAll(uri[strings.LastIndexByte(uri, '.')+1:], "_", " ")
}

// describeSessionEnd returns the log level, message and reason for a session that has ended.
func describeSessionEnd(e *session.End) (level slog.Level, message, reason string) {
	switch e.Cause {
	case session.EndClientGoodbye:
		return slog.LevelDebug, "session ended: the client sent GOODBYE", ""
	case session.EndConnectionLost:
		return describeConnectionEnd(e.Lost)
	case session.EndAborted:
		return slog.LevelInfo, "session ended: the client aborted it", ""
	case session.EndSlowConsumer:
		message = "session ended: the client reads too slowly and its send queue is full (limits.outbox)"
		return slog.LevelInfo, message, ""
	case session.EndKilled:
		return slog.LevelInfo, "session ended: killed", e.Text
	case session.EndReloaded:
		return slog.LevelInfo, "session ended: its access was withdrawn", e.Text
	}
	if e.Reason == wamp.CloseSystemShutdown {
		return slog.LevelDebug, "session ended: this node is shutting down", ""
	}
	return slog.LevelInfo, "session ended by this node: " + uriToWords(e.Reason), e.Text
}

// describeConnectionEnd returns the log level, message and reason for a session whose connection
// has closed.
func describeConnectionEnd(err error) (level slog.Level, message, reason string) {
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

const tenthOfSecond = int64(100 * time.Millisecond)

// Client holds the details of a client's connection that are needed for log lines, even after the
// connection has closed. The struct is kept small, because there is one per connection.
type Client struct {
	address [16]byte // the client's IP address; zero for a Unix socket or an unknown address
	port    uint16
	// this client's failed logins are logged only if the router did not reveal the cause to the
	// client
	suppressLoginFailures  bool
	connectedAtDeciseconds uint32 // when the client connected, in tenths of a second on the event loops' clock
}

// NewClient returns a Client for a remote address. The address may have no port if the client is
// behind a proxy.
func NewClient(address string, suppressLoginFailures bool, now int64) Client {
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		ip, _ := netip.ParseAddr(address)
		a = netip.AddrPortFrom(ip, 0)
	}
	return Client{
		address:                a.Addr().As16(),
		port:                   a.Port(),
		suppressLoginFailures:  suppressLoginFailures,
		connectedAtDeciseconds: uint32(now / tenthOfSecond),
	}
}

// IP returns the client's IP address, or the unspecified address (::) if the client has none.
func (c *Client) IP() netip.Addr { return netip.AddrFrom16(c.address).Unmap() }

func (c *Client) addressKey() uint64 {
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
