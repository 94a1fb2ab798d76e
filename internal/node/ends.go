package node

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
	"kleeblatt/internal/logsample"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

// What the log says of sessions that end, and of clients that do not get in. Thousands of them may do so in a
// second, so only the first ones of each kind have a line of their own (package gather).

// visitor is what the log tells of a client's connection when its session ends. Its socket does not know it any
// more then. Each node has one for each connection, so it is small.
type visitor struct {
	address [16]byte // zeros: a Unix socket, or not told
	port    uint16
	quiet   bool   // see transport.Client
	since   uint32 // tenths of a second by the clock of the loops
}

const (
	tenth = int64(100 * time.Millisecond)
	// textMax is how much of a text that a client has written stands in a line, in bytes.
	textMax = 200
	// causeMax is the same for a cause that only operators learn. It names what the configuration wants, too.
	causeMax = 3 * textMax
)

// newVisitor takes an address with a port, or without one where a proxy has told none.
func newVisitor(peer string, quiet bool, now int64) visitor {
	a, err := netip.ParseAddrPort(peer)
	if err != nil {
		ip, _ := netip.ParseAddr(peer)
		a = netip.AddrPortFrom(ip, 0)
	}
	return visitor{address: a.Addr().As16(), port: a.Port(), quiet: quiet, since: uint32(now / tenth)}
}

func (v *visitor) ip() netip.Addr { return netip.AddrFrom16(v.address).Unmap() }

// String is the address for people.
func (v *visitor) String() string {
	switch ip := v.ip(); {
	case ip.IsUnspecified():
		return unixPeer
	case v.port == 0:
		return ip.String()
	default:
		return netip.AddrPortFrom(ip, v.port).String()
	}
}

// remember notes where a connection comes from.
func (h *executor) remember(c transport.ConnID, info *transport.Info) {
	if more := int(c.Slot()) + 1 - len(h.visitors); more > 0 {
		h.visitors = append(h.visitors, make([]visitor, more)...)
	}
	*h.visitor(c) = newVisitor(info.Peer, info.Quiet, h.loop.Now())
}

func (h *executor) visitor(c transport.ConnID) *visitor { return &h.visitors[c.Slot()] }

// ended tells the log why a session is over, or why a client did not get in. Any goroutine may call it.
func (n *Node) ended(e *worker.End, v *visitor, now int64) {
	tell := sessionEnd
	if e.Session == 0 {
		tell = refusal
	}
	level, what, why := tell(e)
	ctx, authID := context.Background(), auth.LoggedAuthID(e.AuthID)
	address, _ := transport.AddressKey(v.ip())
	// who wants to see everything gets each of them
	if e.Session == 0 && v.quiet && !e.Untold || !n.log.Enabled(ctx, slog.LevelDebug) && !n.gathered.Allow(level, what, address, authID) {
		return
	}
	line := make([]slog.Attr, 0, 8)
	add := func(key, text string) {
		if text != "" {
			line = append(line, slog.String(key, logsample.Truncate(text, textMax)))
		}
	}
	if e.Untold {
		line = append(line, slog.String("why", logsample.Truncate(why, causeMax)))
	} else {
		add("why", why)
	}
	add("reason", e.Reason)
	add("by", e.By)
	add("authid", authID)
	add("realm", e.Realm)
	add("address", v.String())
	if e.Session != 0 {
		lasted := time.Duration(now - int64(v.since)*tenth)
		line = append(line, slog.Uint64("session", e.Session), slog.String("lasted", alarm.Duration(lasted)))
	}
	n.log.LogAttrs(ctx, level, what, line...)
}

// stranger tells the log of a request to the admin port that lacked the right token, or why nobody has it.
func (n *Node) stranger(from string, unreadable error) {
	const lacked, unusable = "admin request rejected: missing or wrong token", "the admin token file is unusable"
	v := newVisitor(from, false, 0)
	address, _ := transport.AddressKey(v.ip())
	switch {
	case unreadable == nil && n.gathered.Allow(slog.LevelWarn, lacked, address, ""):
		n.log.Warn(lacked, "address", v.String())
	case unreadable != nil && n.gathered.Allow(slog.LevelError, unusable, 0, ""):
		n.log.Error(unusable, "err", unreadable)
	}
}

// refusal says why a client did not get in: what has happened, in one of few texts, and more about it.
func refusal(e *worker.End) (level slog.Level, what, why string) {
	switch {
	case e.Cause == worker.EndGaveUp:
		return slog.LevelWarn, "login failed: the client aborted", ""
	case e.Reason == wamp.CloseSystemShutdown:
		return slog.LevelDebug, "login failed: this node is shutting down", ""
	}
	return slog.LevelWarn, "login failed: " + words(e.Reason), e.Text
}

// words are the last part of a URI of the router's own.
func words(uri string) string {
	return strings.ReplaceAll(uri[strings.LastIndexByte(uri, '.')+1:], "_", " ")
}

// sessionEnd is refusal for a session that is over.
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

// connectionEnd is sessionEnd for a client whose connection has ended.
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
