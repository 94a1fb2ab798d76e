package node

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const usersFile = `
unlisted_roles: allow
users:
  - authid: joe
    role: backend
    ticket: ticket1
    wampcra: {secret: secret1, salt: salt123, iterations: 1000}
    scram: pencil
    cryptosign: SEEDKEY
  - {authid: ann, role: guest, wampcra: secret2, scram: {password: ink, kdf: argon2id13, iterations: 1, memory: 64}}
  - {authid: far, role: guest, realms: [realm2], ticket: ticket3}
realm: [realm1, realm2]
`

// The key pair of the specification's first example.
const (
	privateKey = "4d57d97a68f555696620a6d849c0ce582568518d729eb753dc7c732de2804510"
	publicKey  = "1adfc8bfe1d35616e64dffbd900096f23b066f914c8c2ffbb66f6075b96e116d"
)

func runWithUsers(t *testing.T, words ...string) *Node {
	t.Helper()
	file := configFile(t, strings.Replace(usersFile, "SEEDKEY", publicKey, 1))
	n, err := launch(slog.New(slog.DiscardHandler), embedderSettings{},
		append([]string{"--name", "n1", "--workers", "2", "--config", file}, words...)...)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, n)
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	return n
}

func login(t *testing.T, n *Node, realm string, s wamp.Serializer, p *auth.Credentials) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	c, err := wampclient.Dial(ctx,
		wampclient.Config{URLs: n.URLs(), Realm: realm, Serializer: s, Credentials: p, NoReconnect: true})
	if err == nil {
		c.Close()
	}
	return err
}

// TestLogin checks that every method admits valid credentials with every serializer, and rejects
// invalid ones without revealing the cause.
func TestLogin(t *testing.T) {
	t.Parallel()
	n := runWithUsers(t)
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		for _, c := range []struct{ method, authID, secret string }{
			{auth.MethodTicket, "joe", "ticket1"},
			{auth.MethodCRA, "joe", "secret1"},
			{auth.MethodCRA, "ann", "secret2"},
			{auth.MethodScram, "joe", "pencil"},
			{auth.MethodScramShort, "ann", "ink"},
			{auth.MethodCryptosign, "joe", privateKey},
			{auth.MethodCryptosign, "", privateKey},
		} {
			p := &auth.Credentials{Method: c.method, AuthID: c.authID, Secret: auth.Secret(c.secret)}
			if err := login(t, n, "realm1", s, p); err != nil {
				t.Errorf("the login in %v with %+v failed: %v", s, c, err)
			}
			output := ""
			for _, wrong := range []*auth.Credentials{
				{Method: c.method, AuthID: c.authID, Secret: auth.Secret("00" + c.secret[2:])},
				{Method: c.method, AuthID: "nobody", Secret: auth.Secret(c.secret)},
				{Method: c.method, AuthID: "far", Secret: "ticket3"},
			} {
				if c.method == auth.MethodCryptosign && wrong.AuthID == "far" { // has no key
					continue
				}
				err := login(t, n, "realm1", s, wrong)
				var a *wampclient.AbortError
				if !errors.As(err, &a) || a.Reason != wamp.ErrAuthenticationDenied {
					t.Errorf("%v %s as %q: %v", s, c.method, wrong.AuthID, err)
				} else if output != "" && output != a.Error() {
					t.Errorf("the refusals differ, which reveals whether a user exists: %q, %q", output, a.Error())
				} else {
					output = a.Error()
				}
			}
		}
		var a *wampclient.AbortError
		if err := login(t, n, "realm1", s, nil); !errors.As(err, &a) || a.Reason != wamp.ErrAuthenticationRequired {
			t.Errorf("%v: anonymous: %v", s, err)
		}
	}
	if err := login(t, n, "realm2", wamp.JSON,
		&auth.Credentials{Method: auth.MethodTicket, AuthID: "far", Secret: "ticket3"}); err != nil {
		t.Error(err)
	}
	if scrape.Sum(n.Metrics(), "kleeblatt_authentication_denied_total") == 0 {
		t.Error("the refusals were not counted")
	}
}

// TestAuthenticatorHangs checks that configured users can log in with any method while the
// authenticator does not respond. That includes the bridge, which tries the methods in sequence.
func TestAuthenticatorHangs(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	text := `
unlisted_roles: allow
users: [{authid: boss, role: admin, ticket: ticket1}, {authid: ann, role: guest, wampcra: secret1}, {authid: joe, role: guest, scram: ink}]
authenticator: {procedure: com.app.who, timeout: 1m}
limits: {hello: 3s}
`
	file := configFile(t, text)
	n := run(t, embedderSettings{}, "--config", file, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err := joinAs(t, n, "boss", "ticket1").Register(ctx, "com.app.who", nil,
		func(ctx context.Context, _ *wampclient.Invocation) (wampclient.Payload, error) {
			<-ctx.Done()
			return wampclient.Payload{}, ctx.Err()
		})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range []*auth.Credentials{
		{Method: auth.MethodCRA, AuthID: "ann", Secret: "secret1"},
		{Method: auth.MethodScram, AuthID: "joe", Secret: "ink"},
	} {
		if err := login(t, n, "realm1", wamp.JSON, p); err != nil {
			t.Errorf("%s by %s: %v", p.AuthID, p.Method, err)
		}
		if status, _ := postTo(t, n, "/publish", `{"topic":"a.b"}`, func(r *http.Request) {
			r.SetBasicAuth(p.AuthID, string(p.Secret))
		}); status != http.StatusOK {
			t.Errorf("%s by the bridge: %d", p.AuthID, status)
		}
	}
}

// TestLoginAndAnonymous checks that a client can choose between anonymous and authenticated login
// when both are allowed.
func TestLoginAndAnonymous(t *testing.T) {
	t.Parallel()
	n := runWithUsers(t, "--anonymous", "public")
	if err := login(t, n, "realm1", wamp.JSON, nil); err != nil {
		t.Error(err)
	}
	if err := login(t, n, "realm1", wamp.JSON,
		&auth.Credentials{Method: auth.MethodTicket, AuthID: "joe", Secret: "ticket1"}); err != nil {
		t.Error(err)
	}
}

// TestLoginByCertificate checks login by TLS client certificate, and cryptosign with channel
// binding.
func TestLoginByCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := selfSigned(t, dir, "server")
	client := selfSigned(t, dir, "client")
	outsider := selfSigned(t, dir, "stranger")
	print := sha256.Sum256(client.Certificate[0])
	file := filepath.Join(dir, "k.yaml")
	text := fmt.Sprintf(
		"unlisted_roles: allow\nusers:\n  - {authid: box, role: meter, certificate: %x}\n  - {authid: joe, role: backend, cryptosign: %s}\n",
		print,
		publicKey,
	)
	testutil.WriteFile(t, file, text)
	n, err := launch(slog.New(slog.DiscardHandler), embedderSettings{}, "--name", "n1", "--config", file,
		"--listen", "rss://127.0.0.1:0",
		"--cert", filepath.Join(dir, "server.pem"), "--key", filepath.Join(dir, "server.key"),
		"--client-ca", filepath.Join(dir, "client.pem"))
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, n)
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(server.Leaf)
	address := n.server.Addrs()[1].String()

	dial := func(version uint16, certs ...tls.Certificate) *tlsPeer {
		return dialTLS(t, address,
			&tls.Config{RootCAs: roots, Certificates: certs, MinVersion: version, MaxVersion: version})
	}
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		if m := dial(version, client).hello("", auth.MethodCertificate); m.Type != wamp.Welcome {
			t.Errorf("TLS %x: login by certificate failed: %v %s", version, m.Type, m.URI)
		}
		if m := dial(version).hello("", auth.MethodCertificate); m.Type != wamp.Abort ||
			string(m.URI) != wamp.ErrNoMatchingAuthMethod {
			t.Errorf("TLS %x: without a certificate: %v %s", version, m.Type, m.URI)
		}
		for _, kind := range []string{"tls-exporter", "tls-unique"} {
			ask := func() (*tlsPeer, *codec.Message) {
				c := dial(version)
				return c, c.hello("", auth.MethodCryptosign, codec.TextField("pubkey", publicKey),
					codec.TextField("channel_binding", kind))
			}
			c, m := ask()
			channels := bindingsOf(t, &c.state, kind)
			if len(channels) == 0 {
				if m.Type != wamp.Abort {
					t.Errorf("TLS %x: %s is unavailable, but got %v instead of ABORT", version, kind, m.Type)
				}
				continue
			}
			for which := range channels {
				c, m := ask()
				var x codec.AuthExtra
				if err := c.parser.ParseAuthExtra(ser, wamp.Challenge, m.Dict, &x); m.Type != wamp.Challenge ||
					err != nil || string(x.ChannelBinding) != kind {
					t.Fatalf("TLS %x: %v %s %+v %v", version, m.Type, m.URI, x, err)
				}
				if m := c.authenticate(string(x.Challenge), bindingsOf(t, &c.state, kind)[which]); m.Type !=
					wamp.Welcome {
					t.Errorf("TLS %x: %s, value %d: %v %s", version, kind, which, m.Type, m.URI)
				}
			}
		}
	}
	// An untrusted client certificate fails in the TLS handshake.
	c, err := tls.Dial("tcp", address, &tls.Config{
		RootCAs: roots, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &outsider, nil
		},
	})
	if err == nil {
		defer c.Close()
		c.SetDeadline(time.Now().Add(patience))
		c.Write([]byte{0x7f, 0xf2, 0, 0})
		if _, err = c.Read(make([]byte, 4)); err == nil {
			t.Error("an untrusted certificate was accepted")
		}
	}
}

// bindingsOf returns the channel bindings that clients may sign. For the exporter, that is one with
// the empty context of RFC 9266, as OpenSSL uses, and one without a context.
func bindingsOf(t *testing.T, state *tls.ConnectionState, kind string) (out [][]byte) {
	t.Helper()
	if kind == "tls-unique" {
		if len(state.TLSUnique) == 0 {
			return nil
		}
		sum := sha256.Sum256(state.TLSUnique)
		return [][]byte{sum[:]}
	}
	for _, context := range [][]byte{{}, nil} {
		b, err := state.ExportKeyingMaterial("EXPORTER-Channel-Binding", context, 32)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, b)
	}
	return out
}
