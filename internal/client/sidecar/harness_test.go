package sidecar

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const patience = 20 * time.Second

// allRoles is the roles entry of a library with all common features.
const allRoles = `"roles":{"publisher":{},"subscriber":{"features":{"subscription_revocation":true}},` +
	`"caller":{"features":{"call_canceling":true,"progressive_call_results":true}},` +
	`"callee":{"features":{"call_canceling":true,"progressive_call_results":true,"registration_revocation":true}}}`

// bench is a node and a sidecar, with a proxy between them.
type bench struct {
	t       *testing.T
	node    *node.Node
	proxy   *faultproxy.Network
	sidecar *Sidecar
	log     testutil.Log
}

func startNode(t *testing.T, yaml string) *node.Node {
	args := []string{"--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "off", "--workers", "1"}
	if yaml != "" {
		args = append(args, "--config", testutil.TempFile(t, "node.yaml", yaml))
	}
	return nodetest.Start(t, args...)
}

func addressOf(rawURL string) string {
	u, _ := url.Parse(rawURL)
	return u.Host + strings.TrimSuffix(u.Path, "/ws")
}

func startBench(t *testing.T, yaml string, cfg Config) *bench {
	t.Helper()
	b := &bench{t: t, node: startNode(t, yaml), proxy: faultproxy.New(nil)}
	t.Cleanup(b.proxy.Close)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b.proxy.Add(listener, "node", addressOf(b.node.URLs()[0]))

	if cfg.Listen == "" {
		cfg.Listen = "ws://127.0.0.1:0/ws"
	}
	cfg.Client.URLs = []string{"ws://" + listener.Addr().String() + "/ws"}
	cfg.Log = slog.New(slog.NewTextHandler(&b.log, nil))
	b.sidecar, err = Start(cfg)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		b.sidecar.Close()
		if t.Failed() {
			t.Logf("the sidecar's log:\n%.5000s", &b.log)
		}
	})
	return b
}

func (b *bench) program() *peer { return dial(b.t, b.sidecar.URL(), wamp.JSON).join() }

// direct returns a session at the node itself.
func (b *bench) direct() *peer { return dial(b.t, b.node.URLs()[0], wamp.JSON).join() }

func (b *bench) awaitLog(text string) {
	b.t.Helper()
	testutil.Eventually(b.t, patience, time.Millisecond, "the log has "+text, func() bool {
		return strings.Contains(b.log.String(), text)
	})
}

// disconnect keeps the sidecar from its node until reconnect is called.
func (b *bench) disconnect() (reconnect func()) {
	b.t.Helper()
	reconnect = b.proxy.Refuse(faultproxy.All)
	b.awaitLog("lost the connection to a node")
	return reconnect
}

// peer is a scripted RawSocket client. Its messages are written as JSON in every serializer.
type peer struct {
	t          *testing.T
	conn       net.Conn
	in         *bufio.Reader
	serializer wamp.Serializer
	ids        map[string]string // the values of the variables such as $sub
}

func dial(t *testing.T, url string, s wamp.Serializer) *peer {
	t.Helper()
	return dialWithLimit(t, url, s, 15)
}

// dialWithLimit is like dial, for a client that accepts messages of up to 512<<exponent bytes.
func dialWithLimit(t *testing.T, url string, s wamp.Serializer, exponent byte) *peer {
	t.Helper()
	network := "tcp"
	if strings.HasPrefix(url, "unix:") {
		network = "unix"
	}
	conn, err := net.Dial(network, addressOf(url))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(patience))

	p := &peer{t: t, conn: conn, in: bufio.NewReader(conn), serializer: s, ids: map[string]string{}}
	conn.Write([]byte{0x7F, exponent<<4 | byte(s), 0, 0})
	if _, err := p.in.Discard(4); err != nil {
		t.Fatalf("the RawSocket handshake failed: %v", err)
	}
	return p
}

func (p *peer) join() *peer {
	p.t.Helper()
	p.request(`[1,"realm1",{`+allRoles+`}]`, `[2,$session,*`)
	return p
}

func (p *peer) write(message []byte) error {
	_, err := p.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
	return err
}

var variable = regexp.MustCompile(`\\?\$[a-z]+`)

func (p *peer) send(format string, args ...any) {
	p.t.Helper()
	text := fmt.Sprintf(format, args...)
	if strings.Contains(text, "$") {
		text = variable.ReplaceAllStringFunc(text, func(name string) string { return p.ids[name[1:]] })
	}

	message, err := codec.FromJSON(nil, p.serializer, []byte(text))
	if err == nil {
		err = p.write(message)
	}
	if err != nil {
		p.t.Fatalf("sending %.200s: %v", text, err)
	}
}

func (p *peer) read() (string, error) {
	var header [4]byte
	if _, err := io.ReadFull(p.in, header[:]); err != nil {
		return "", err
	}
	message := make([]byte, binary.BigEndian.Uint32(header[:])&(1<<24-1))
	if _, err := io.ReadFull(p.in, message); err != nil {
		return "", err
	}
	if header[0] != 0 { // a ping or a pong
		return p.read()
	}

	text, err := codec.ToJSON(nil, p.serializer, message)
	return string(text), err
}

// expect reads a message. In the pattern, * is any text, and a variable such as $sub is an id that
// the first match defines.
func (p *peer) expect(pattern string) {
	p.t.Helper()
	got, err := p.read()
	if err != nil {
		p.t.Fatalf("got the error %v, want %s", err, pattern)
	}

	expression := variable.ReplaceAllStringFunc(regexp.QuoteMeta(pattern), func(quoted string) string {
		name := quoted[len(`\$`):]
		if id, isDefined := p.ids[name]; isDefined {
			return id
		}
		return `(?P<` + name + `>\d+)`
	})
	matcher := regexp.MustCompile("^" + strings.ReplaceAll(expression, `\*`, ".*") + "$")
	match := matcher.FindStringSubmatch(got)
	if match == nil {
		p.t.Fatalf("got %.300s, want %s with %v", got, pattern, p.ids)
	}

	for i, name := range matcher.SubexpNames()[1:] {
		p.ids[name] = match[i+1]
	}
}

func (p *peer) request(message, response string) {
	p.t.Helper()
	p.send("%s", message)
	p.expect(response)
}

func (p *peer) expectClose() {
	p.t.Helper()
	got, err := p.read()
	if timeout, ok := err.(net.Error); err == nil || (ok && timeout.Timeout()) {
		p.t.Fatalf("got %.300q and the error %v, want the end of the connection", got, err)
	}
}

// awaitResult calls a procedure without arguments until its response contains want.
func (p *peer) awaitResult(procedure, want string) {
	p.t.Helper()
	testutil.Eventually(p.t, patience, time.Millisecond, procedure+" returns "+want, func() bool {
		p.send(`[48,1,{},%q]`, procedure)
		got, _ := p.read()
		return strings.Contains(got, want)
	})
}
