//go:build !slim

package node

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/deflate"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// frameTap is a proxy for one WebSocket. It records a letter for each message before it forwards
// it: z for a compressed one and p for a plain one.
type frameTap struct {
	mu             sync.Mutex
	sent, received string // by the client
}

func (f *frameTap) forward(to, from net.Conn, letters *string) {
	defer to.Close()
	r := bufio.NewReader(from)
	for line := ""; line != "\r\n"; {
		var err error
		line, err = r.ReadString('\n')
		if err != nil {
			return
		}
		io.WriteString(to, line)
	}
	for {
		first, frame, err := readWebSocketFrame(r)
		if err != nil {
			return
		}
		if first&8 == 0 {
			f.mu.Lock()
			*letters += string("pz"[first>>6&1])
			f.mu.Unlock()
		}
		to.Write(frame)
	}
}

// readWebSocketFrame reads a frame of less than 64 KiB, with its header.
func readWebSocketFrame(r *bufio.Reader) (first byte, frame []byte, err error) {
	h, err := r.Peek(2)
	if err != nil {
		return 0, nil, err
	}
	first = h[0]
	n := 2 + int(h[1]>>7)*4 + int(h[1]&127)
	if h[1]&127 == 126 {
		h, err = r.Peek(4)
		if err != nil {
			return 0, nil, err
		}
		n += 2 - 126 + int(binary.BigEndian.Uint16(h[2:]))
	}
	frame = make([]byte, n)
	_, err = io.ReadFull(r, frame)
	return first, frame, err
}

// take returns the letters since its last call.
func (f *frameTap) take() (sent, received string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	sent = f.sent
	received = f.received
	f.sent = ""
	f.received = ""
	return sent, received
}

func (f *frameTap) want(t *testing.T, step, sent, received string) {
	t.Helper()
	if s, r := f.take(); s != sent || r != received {
		t.Errorf("%s: the client sent %q and received %q, want %q and %q", step, s, r, sent, received)
	}
}

func joinTapped(t *testing.T, n *Node, cfg wampclient.Config, authID, ticket string) (*wampclient.Client, *frameTap) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &frameTap{}
	var running sync.WaitGroup
	running.Go(func() {
		near, err := ln.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", n.server.Addrs()[1].String())
		if err != nil {
			near.Close()
			return
		}
		running.Go(func() { p.forward(far, near, &p.sent) })
		p.forward(near, far, &p.received)
	})
	t.Cleanup(func() {
		ln.Close()
		running.Wait()
	})
	cfg.URLs, cfg.NoReconnect = []string{"ws://" + ln.Addr().String() + "/"}, true
	cfg.Credentials = &auth.Credentials{Method: auth.MethodTicket, AuthID: authID, Secret: auth.Secret(ticket)}
	c, err := wampclient.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c, p
}

// registerEcho registers a procedure that returns its arguments, and returns a function that calls
// it with n bytes.
func registerEcho(t *testing.T, c *wampclient.Client, procedure string) func(n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	echo := func(_ context.Context, i *wampclient.Invocation) (wampclient.Payload, error) { return i.Payload, nil }
	if _, err := c.Register(ctx, procedure, nil, echo); err != nil {
		t.Fatal(err)
	}
	return func(n int) {
		t.Helper()
		text := strings.Repeat("clover", n/6)
		if r, err := c.Call(ctx, procedure, wampclient.Args(text), nil); err != nil ||
			!strings.Contains(r.Payload.String(), text) {
			t.Fatalf("echo of %d bytes: %v", n, err)
		}
	}
}

func runCompressing(t *testing.T, file string) *Node {
	t.Helper()
	n, _ := runLogged(t, embedderSettings{}, "--listen", "ws://127.0.0.1:0/ws", "--config", file)
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestCompressionByRoleAndClient(t *testing.T) {
	t.Parallel()
	n := runCompressing(t, configFile(t, `
compress: on
unlisted_roles: allow
users: [{authid: plain, role: plain, ticket: t}, {authid: other, role: other, ticket: t}, {authid: device, role: device, ticket: t}]
roles: {plain: {compress: off}, device: {compress: context}}
`))
	for i, c := range []struct {
		user         string
		client       wampclient.Compression
		small, large string // one letter for the messages sent, and one for those received
	}{
		{"device", wampclient.CompressOff, "pp", "pp"},
		{"device", wampclient.CompressOn, "pp", "zz"},
		{"device", wampclient.CompressContext, "zz", "zz"},
		{"other", wampclient.CompressOn, "pp", "zz"},
		{"other", wampclient.CompressContext, "zp", "zz"},
		{"plain", wampclient.CompressOn, "pp", "zp"},
	} {
		cfg := wampclient.Config{
			Compression: c.client,
			Serializer:  []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}[i%3],
		}
		session, tap := joinTapped(t, n, cfg, c.user, "t")
		tap.want(t, "login", "pp", "pp")
		echo := registerEcho(t, session, fmt.Sprint("e", i))
		tap.take()
		for size, letters := range map[int]string{100: c.small, 200: c.small, 1000: c.large, 30_000: c.large} {
			echo(size) // CALL, INVOCATION, YIELD and RESULT
			tap.want(t, fmt.Sprintf("case %d, %d bytes", i, size), letters[:1]+letters[:1], letters[1:]+letters[1:])
		}
	}
}

func TestCredentialsAreNeverCompressed(t *testing.T) {
	t.Parallel()
	keys := filepath.Join(t.TempDir(), "keys.json")
	showKeys(t, keys, 1)
	n := runCompressing(t, configFile(t, `
compress: on
compress_threshold: 32
jwt: {keys: `+keys+`, issuer: shop, audience: kleeblatt, role: device}
unlisted_roles: allow
roles: {device: {compress: context}}
`))
	token := roomToken(strings.Repeat("red", 300))
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		for _, mode := range []wampclient.Compression{wampclient.CompressOn, wampclient.CompressContext} {
			c, tap := joinTapped(t, n,
				wampclient.Config{Compression: mode, Serializer: s, Agent: strings.Repeat("agent", 200)}, "zoe", token)
			tap.want(t, "login", "pp", "pp")
			echo := registerEcho(t, c, fmt.Sprint("e", c.SessionID()))
			tap.take()
			for _, next := range []string{token, token + "x"} {
				if _, err := c.Call(t.Context(), wamp.ProcedureRenew, wampclient.Args(next), nil); (err == nil) !=
					(next == token) {
					t.Fatalf("renewal: %v", err)
				}
				tap.want(t, "renewal", "p", "p")
				echo(1000)
				tap.want(t, "after the renewal", "zz", "zz")
			}
		}
	}
}

func TestReloadChangesCompression(t *testing.T) {
	t.Parallel()
	const users = "unlisted_roles: allow\nusers: [{authid: joe, role: r, ticket: t}]\n"
	const off, on, own = users + "roles: {r: {compress: off}}\n", users + "roles: {r: {compress: on}}\n", users +
		"roles: {r: {compress: context}}\n"
	file := configFile(t, off)
	n := runCompressing(t, file)
	load := func(text string) {
		t.Helper()
		if err := reload(t, n, file, text); err != nil {
			t.Fatal(err)
		}
	}
	load(own)
	c, tap := joinTapped(t, n, wampclient.Config{Compression: wampclient.CompressContext}, "joe", "t")
	echo := registerEcho(t, c, "com.echo")
	tap.take()
	for _, step := range []struct {
		file, received string
		compressors    int64
	}{
		{own, "zz", 1}, {off, "pp", 0}, {on, "zz", 0}, {own, "zz", 1},
		{own + "authenticator: com.echo\n", "pp", 0}, // its invocations now hold tickets
	} {
		load(step.file)
		echo(1000)
		tap.want(t, step.file, "zz", step.received)
		if got := n.server.Stats().Compression.Compressors; got != step.compressors {
			t.Errorf("%s: %d compressors", step.file, got)
		}
	}
}

func TestAuthenticatorIsNotCompressed(t *testing.T) {
	t.Parallel()
	n := runCompressing(t,
		configFile(
			t,
			"unlisted_roles: allow\ncompress: on\nusers: [{authid: joe, role: r, ticket: t}]\nauthenticator: com.login\n",
		))
	c, tap := joinTapped(t, n, wampclient.Config{Compression: wampclient.CompressOn}, "joe", "t")
	echo := registerEcho(t, c, "com.echo")
	echo(1000)
	registerEcho(t, c, "com.login")
	echo(1000)
	tap.want(t, "before and after REGISTER", "pppzzpzz", "pppzzppp")
}

// The checks of a message apply to its inflated form.
func TestInflatedMessagesAreChecked(t *testing.T) {
	t.Parallel()
	n := runCompressing(t, configFile(t, "compress: on\nlimits: {first_message: 1KiB}\n"))
	for agent, code := range map[string]uint16{"\xff": 1007, strings.Repeat("a", 1024): 1009} {
		conn, err := net.Dial("tcp", n.server.Addrs()[1].String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		p := deflate.NewCompressor(deflate.MaxWindowBits).AppendCompressed(nil,
			[]byte(`[1,"realm1",{"agent":"`+agent+`","roles":{"caller":{}}}]`))
		fmt.Fprintf(
			conn,
			"GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"+
				"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: wamp.2.json\r\nSec-WebSocket-Extensions: permessage-deflate\r\n\r\n"+
				"%s%s",
			[]byte{0xc1, 0x80 | byte(len(p)), 0, 0, 0, 0},
			p,
		)
		conn.SetDeadline(time.Now().Add(patience))
		all, _ := io.ReadAll(conn)
		_, frames, _ := strings.Cut(string(all), "\r\n\r\n")
		var first byte
		var frame []byte
		for r := bufio.NewReader(strings.NewReader(frames)); err == nil && first != 0x88; {
			first, frame, err = readWebSocketFrame(r)
		}
		if err != nil || binary.BigEndian.Uint16(frame[2:]) != code {
			t.Errorf("got %q, want the close code %d", frames, code)
		}
	}
}
