package sidecar

import (
	"bufio"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/wamp"
)

const users = `users: [{authid: joe, role: app, ticket: ticket1, wampcra: secret1}]`

var withCredentials = client.Config{Credentials: &auth.Credentials{Method: "wampcra", AuthID: "joe", Secret: "secret1"}}

func localTicket() auth.Secret { return "local" }

func hello(methods string) string {
	return `[1,"realm1",{"authid":"joe","authmethods":[` + methods + `],` + allRoles + `}]`
}

func (b *bench) logIn(ticket, response string) *peer {
	b.t.Helper()
	p := dial(b.t, b.sidecar.URL(), wamp.JSON)
	p.request(hello(`"wampcra","ticket"`), `[4,"ticket",{}]`)
	p.request(`[5,"`+ticket+`",{}]`, response)
	return p
}

func TestATicketLoginIsRepeated(t *testing.T) {
	b := startBench(t, users, Config{})
	p := b.logIn("ticket1", `[2,*"authid":"joe","authrole":"app","authmethod":"ticket"*`)

	b.disconnect()()

	p.request(`[16,1,{"acknowledge":true},"com.a"]`, `[17,1,*]`)
}

func TestARefusedLoginHasItsReason(t *testing.T) {
	b := startBench(t, users, Config{})

	b.logIn("wrong", `[3,*,"wamp.error.authentication_denied"]`)
	dial(t, b.sidecar.URL(), wamp.JSON).request(hello(""), `[3,*,"wamp.error.authentication_required"]`)
	dial(t, b.sidecar.URL(), wamp.JSON).request(hello(`"wampcra"`),
		`[3,*--secret-file*,"wamp.error.no_matching_auth_method"]`)
	dial(t, b.sidecar.URL(), wamp.JSON).request(`[16,1,{},"com.a"]`, `[3,*,"wamp.error.protocol_violation"]`)
}

func TestALoginThatIsRefusedLaterEndsTheSession(t *testing.T) {
	b := startBench(t, users, Config{})
	p := b.logIn("ticket1", `[2,*`)
	other := startNode(t, strings.Replace(users, "ticket1", "ticket2", 1))

	b.proxy.Route("node", addressOf(other.URLs()[0]))
	b.disconnect()()

	p.expect(`[6,*,"wamp.error.authentication_denied"]`)
}

const tokenSecret = "0123456789012345678901234567890123456789"

// tokenNode is the configuration of a node that accepts tokens for the given audiences.
func tokenNode(audiences string) string {
	return `jwt: {secret: "` + tokenSecret + `", issuer: app, audience: ` + audiences + `, role: user}
roles: {user: [{uri: com., match: prefix, allow: [publish]}]}`
}

func token(audiences string) string {
	encode := base64.RawURLEncoding.EncodeToString
	now := time.Now().Unix()
	claims := fmt.Appendf(nil, `{"iss":"app","aud":%s,"sub":"joe","iat":%d,"exp":%d}`, audiences, now, now+900)
	text := encode([]byte(`{"alg":"HS256"}`)) + "." + encode(claims)

	mac := hmac.New(sha256.New, []byte(tokenSecret))
	mac.Write([]byte(text))
	return text + "." + encode(mac.Sum(nil))
}

// The second node refuses the first token, as it would after that token's expiry.
func TestALoginUsesTheRenewedToken(t *testing.T) {
	renew := fmt.Sprintf(`[48,1,{},%q,[%q]]`, wamp.ProcedureRenew, token(`["first","second"]`))
	start := func(t *testing.T) (*bench, *peer) {
		b := startBench(t, tokenNode("first"), Config{})
		p := b.logIn(token(`"first"`), `[2,*`)
		b.proxy.Route("node", addressOf(startNode(t, tokenNode("second")).URLs()[0]))
		return b, p
	}

	t.Run("and not a refused one", func(t *testing.T) {
		b, p := start(t)
		p.request(renew, `[50,1,*`)
		p.request(`[48,2,{},"`+wamp.ProcedureRenew+`",["invalid"]]`, `[8,48,2,*`)

		b.disconnect()()

		p.request(`[16,3,{"acknowledge":true},"com.a"]`, `[17,3,*]`)
	})

	t.Run("whose renewal waits for a node", func(t *testing.T) {
		b, p := start(t)
		reconnect := b.disconnect()
		p.send("%s", renew)
		p.request(`[48,2,{"timeout":1},"com.p"]`, `[8,48,2,*`) // the sidecar has then read the renewal

		reconnect()

		p.expect(`[50,1,*`)
	})
}

func TestTheNodeSeesTheAgent(t *testing.T) {
	for flag, want := range map[string]string{"": "library/1.0", "billing": "billing"} {
		node, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()

		cfg := Config{Listen: "rs://127.0.0.1:0", Agent: flag, Log: slog.New(slog.DiscardHandler)}
		cfg.Client.URLs = []string{"rs://" + node.Addr().String()}
		s, err := Start(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })

		dial(t, s.URL(), wamp.JSON).send(`[1,"realm1",{"agent":"library/1.0",` + allRoles + `}]`)

		conn, err := node.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		io.CopyN(conn, conn, 4) // the RawSocket handshake
		atNode := &peer{t: t, conn: conn, in: bufio.NewReader(conn), serializer: wamp.JSON}
		atNode.expect(`[1,"realm1",*"agent":"` + want + `"*`)
	}
}

func TestCredentialsNeedTheLocalTicket(t *testing.T) {
	b := startBench(t, users, Config{Client: withCredentials, LocalTicket: localTicket})

	b.logIn("local", `[2,*"authid":"joe","authrole":"app","authmethod":"ticket"*`)
	b.logIn("ticket1", `[3,*,"wamp.error.authentication_denied"]`)
	dial(t, b.sidecar.URL(), wamp.JSON).request(hello(""), `[3,*,"wamp.error.no_matching_auth_method"]`)
}

func TestCredentialsOnAPrivateSocket(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows ignores the mode of a socket")
	}
	path := filepath.Join(platform.SocketDir(t), "s")
	b := startBench(t, users, Config{Client: withCredentials, Listen: "unix://" + path})

	dial(t, b.sidecar.URL(), wamp.JSON).request(hello(`"wampcra"`), `[2,*"authid":"joe"*`)

	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if mode := info.Mode().Perm(); mode != 0o600 {
		t.Errorf("the socket has the mode %v, want 0600", mode)
	}
	if _, err := Start(b.sidecar.cfg); err == nil {
		t.Error("a second sidecar has replaced the socket of a running one")
	}
}

func TestCheckRefusesOpenConfigurations(t *testing.T) {
	for _, test := range []struct {
		cfg  Config
		want string
	}{
		{Config{Listen: "ws://0.0.0.0:8070/ws"}, "only its own machine"},
		{Config{Listen: "ws://:8070/ws"}, "only its own machine"},
		{Config{Listen: "rs://example.com:8070"}, "only its own machine"},
		{Config{Listen: "unix://@abstract"}, "absolute path"},
		{Config{Listen: "quic://127.0.0.1:8070"}, "the scheme must be"},
		{Config{Listen: "ws://127.0.0.1:8070/ws", Client: withCredentials}, "--local-ticket-file"},
		{Config{Listen: "ws://127.0.0.1:8070/ws", LocalTicket: localTicket}, "there are none"},
	} {
		if err := test.cfg.Check(); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("checking %s returned %v, want an error with %q", test.cfg.Listen, err, test.want)
		}
	}
}

func TestWebPagesAreRefused(t *testing.T) {
	address := addressOf(startBench(t, "", Config{}).sidecar.URL())

	for _, test := range []struct {
		host, origin, agent string
		want                int
	}{
		{origin: "http://" + address, want: http.StatusSwitchingProtocols},
		{origin: "ws://" + address, want: http.StatusSwitchingProtocols},
		{origin: "http://127.0.0.1", agent: "Ratchet-Pawl/0.4.1", want: http.StatusSwitchingProtocols},
		{origin: "http://127.0.0.1", agent: "Mozilla/5.0", want: http.StatusForbidden},
		{host: "rebound.example:8070", origin: "http://rebound.example", want: http.StatusForbidden},
		{origin: "https://example.com", want: http.StatusForbidden},
		{origin: "http://127.0.0.1:3000", want: http.StatusForbidden},
		{origin: "null", want: http.StatusForbidden},
		{host: "rebound.example:8070", origin: "http://rebound.example:8070", want: http.StatusForbidden},
	} {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(conn, "GET /ws HTTP/1.1\r\nHost: %s\r\nOrigin: %s\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
			"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"+
			"Sec-WebSocket-Protocol: wamp.2.json\r\nUser-Agent: %s\r\n\r\n", cmp.Or(test.host, address), test.origin, cmp.Or(test.agent, "test"))

		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		response.Body.Close()
		if response.StatusCode != test.want {
			t.Errorf("the origin %s got the status %d, want %d", test.origin, response.StatusCode, test.want)
		}
	}
}
