package node

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// line returns the first log line that contains all words, or "".
func (l *logbook) line(words ...string) string {
next:
	for line := range strings.Lines(l.String()) {
		for _, w := range words {
			if !strings.Contains(line, w) {
				continue next
			}
		}
		return line
	}
	return ""
}

// ofSession returns text that appears only in the log line for the end of that session.
func ofSession(id uint64) string { return fmt.Sprintf("session=%d lasted=", id) }

// The log line for the end of a session has the reason, the identity, the address and the duration.
func TestLogReportsWhySessionsEnd(t *testing.T) {
	t.Parallel()
	file := configFile(
		t,
		"anonymous: boss\nroles: {boss: [{uri: wamp., match: prefix, allow: [call]}, {uri: t., match: prefix, allow: [publish, subscribe]}]}\n",
	)
	n, log := runLogged(t, embedderSettings{},
		"--name", "n1", "--workers", "2", "--limit-outbox", "64KiB", "--config", file)
	killer := join(t, n)
	for _, c := range []struct {
		name string
		play func(c *client)
		want []string
	}{
		{"reset", func(c *client) {
			c.conn.(*net.TCPConn).SetLinger(0)
			c.conn.Close()
		},
			[]string{"session ended: connection lost", `why="connection reset by peer"`}},
		{"killed", func(c *client) { killer.ask("wamp.session.kill", c.id) },
			[]string{"session ended: killed", "reason=wamp.close.killed", fmt.Sprintf("(session %d)", killer.id)}},
		{"violation", func(c *client) {
			c.send(codec.AppendHello(nil, ser, "realm1", &codec.HelloDetails{Roles: allRoles}))
		},
			[]string{"session ended by this node: protocol violation", "HELLO"}},
		{"aborted", func(c *client) { c.send(codec.AppendAbort(nil, ser, "com.app.broken", "")) },
			[]string{"session ended: the client aborted it", "reason=com.app.broken"}},
		{"slow", func(c *client) {
			c.conn.(*net.TCPConn).SetReadBuffer(16 << 10)
			c.subscribe("t.slow", wamp.Exact)
			pub := join(t, n)
			for sent := 0; sent < kernelBytes && log.line(ofSession(c.id)) == ""; sent += 64 << 10 {
				pub.send(codec.AppendPublish(nil, ser, pub.next(), acknowledged, "t.slow", number(1, 64<<10)))
				pub.expect(wamp.Published)
			}
		}, []string{"session ended: the client reads too slowly", "limits.outbox"}},
	} {
		x := join(t, n)
		c.play(x)
		words := append(c.want, ofSession(x.id),
			"level=INFO", "realm=realm1", "authid=", "address="+x.conn.LocalAddr().String())
		eventually(t, c.name+" is in the log", func() bool { return log.line(ofSession(x.id)) != "" }, n)
		if log.line(words...) == "" {
			t.Errorf("%s: want %q in\n%s", c.name, words, log)
		}
	}
}

// Sessions that end cleanly, or because the node shuts down, are logged only at debug level.
func TestCleanSessionEndsAreLoggedAtDebug(t *testing.T) {
	t.Parallel()
	for _, level := range []slog.Level{slog.LevelInfo, slog.LevelDebug} {
		log := &logbook{}
		n, err := launch(slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: level})), embedderSettings{},
			"--name", "n1", "--workers", "1")
		if err != nil {
			t.Fatal(err)
		}
		closeAtEnd(t, n)
		polite := join(t, n)
		brief := join(t, n)
		loyal := join(t, n)
		polite.send(codec.AppendGoodbye(nil, ser, wamp.CloseRealm, ""))
		polite.expect(wamp.Goodbye)
		polite.conn.Close()
		brief.conn.Close()
		eventually(t, "two sessions have left", func() bool { return stats(n).Sessions == 1 }, n)
		drained := make(chan struct{})
		go func() {
			n.Drain()
			close(drained)
		}()
		loyal.expect(wamp.Goodbye)
		loyal.conn.Close()
		<-drained
		for _, want := range [][]string{
			{"the client sent GOODBYE", "reason=wamp.close.close_realm", ofSession(polite.id)},
			{"the client closed its connection", ofSession(brief.id)},
			{"this node is shutting down", ofSession(loyal.id)},
		} {
			if reported := log.line(want...) != ""; reported != (level == slog.LevelDebug) {
				t.Errorf("level %v: %q logged: %v\n%s", level, want, reported, log)
			}
		}
	}
}

// A client that does not respond to a ping is disconnected, and the log has the reason.
func TestLogReportsPingTimeout(t *testing.T) {
	t.Parallel()
	n, log := runLogged(t, embedderSettings{}, "--name", "n1", "--workers", "1", "--listen", "ws://127.0.0.1:0/ws",
		"--limit-ping", "100ms", "--limit-pong", "100ms")
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp", n.server.Addrs()[1].String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const handshake = "GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n" +
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: wamp.2.json\r\n\r\n"
	const hello = `[1,"realm1",{"roles":{"caller":{}}}]`
	frame := append([]byte{0x81, 0x80 | byte(len(hello)), 0, 0, 0, 0}, hello...) // masked by zeros
	if _, err := c.Write(append([]byte(handshake), frame...)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the silent client is in the log", func() bool {
		return log.line("ping timeout", "limits.ping", "address="+c.LocalAddr().String()) != ""
	}, n)
}

const twoUsers = `
users: [{authid: joe, role: worker, ticket: t1}, {authid: ann, role: worker, scram: ink}]
bridge: realm1
`

// The first failed login is logged, and repeats are only counted. Client-supplied text is escaped
// and truncated.
func TestLogNamesFailedLogins(t *testing.T) {
	t.Parallel()
	file := configFile(t, twoUsers)
	n, log := runLogged(t, embedderSettings{}, "--name", "n1", "--config", file, "--listen", "ws://127.0.0.1:0/ws")
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	joinAs(t, n, "joe", "t1")
	wrong := func(authID string) {
		t.Helper()
		if login(t, n, "realm1", wamp.JSON,
			&auth.Credentials{Method: auth.MethodTicket, AuthID: authID, Secret: "wrong"}) == nil {
			t.Fatalf("%q logged in with a wrong ticket", authID)
		}
	}
	const reason = `msg="login failed: authentication denied"`
	for range 20 {
		wrong("joe")
	}
	if log.line("level=WARN", reason, `why="invalid credentials"`,
		"authid=joe", "realm=realm1", "address=127.0.0.1:") == "" || log.count(reason) != 1 {
		t.Errorf("20 wrong tickets should log one line:\n%s", log)
	}
	wrong("eve\nlevel=ERROR \x1b[31m" + strings.Repeat("x", 400))
	if line := log.line(reason, `authid="eve\nlevel=ERROR \x1b[31mxxx`); line == "" ||
		strings.Contains(line, strings.Repeat("x", 200)) {
		t.Errorf("the authid is not escaped and truncated:\n%s", log)
	}

	post := func(authID, secret string) int {
		t.Helper()
		status, _ := postTo(t, n, "/publish", `{"topic":"a.b"}`, func(r *http.Request) {
			r.SetBasicAuth(authID, secret)
		})
		return status
	}
	if status := post("ann", "ink"); status != http.StatusOK || log.line("authid=ann") != "" {
		t.Errorf("status %d: a successful bridge login should not log the methods that it tried\n%s", status, log)
	}
	if status := post("ann", "tea"); status != http.StatusUnauthorized ||
		log.line("login failed", "authid=ann", "address=127.0.0.1") == "" {
		t.Errorf("status %d: a wrong password for the bridge should be logged\n%s", status, log)
	}

	if err := reload(t, n, file, strings.Replace(twoUsers, "authid: joe", "authid: zoe", 1)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "joe's session ends", func() bool {
		return log.line("level=INFO", "session ended: its access was withdrawn",
			"is no longer allowed in this realm", "authid=joe") != ""
	}, n)
	n.Close()
	// Each login tries both ports, which makes 42 refusals. Two of them are logged individually.
	if log.line("repeated: login failed: authentication denied", "times=40 addresses=1") == "" {
		t.Errorf("the repeats are not counted\n%s", log)
	}
}
