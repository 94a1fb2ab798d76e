package node

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/wamp"
)

// credentialsNode is a node with a session for each kind of credential.
type credentialsNode struct {
	*Node
	t               *testing.T
	dir, file, text string
	cas             [2]*certs.Cert
	// the first two are from cas[0] and cas[1], and belong to a user; the third is from cas[0]
	certificates [3]*certs.Cert
	tls          *tls.Config
	sessions     map[string]*wampclient.Client
}

const secondPrivateKey = "second seed of thirty-two bytes."

func secondPublicKey() string {
	return fmt.Sprintf("%x", ed25519.NewKeyFromSeed([]byte(secondPrivateKey)).Public())
}

func fingerprint(c *certs.Cert) string { return fmt.Sprintf("%x", sha256.Sum256(c.Raw)) }

func runWithCredentials(t *testing.T) *credentialsNode {
	n := &credentialsNode{
		t:        t,
		dir:      t.TempDir(),
		sessions: map[string]*wampclient.Client{},
		tls:      &tls.Config{RootCAs: x509.NewCertPool()},
	}
	n.tls.RootCAs.AddCert(selfSigned(t, n.dir, "server").Leaf)
	n.cas = [2]*certs.Cert{newAuthority(t).cert, newAuthority(t).cert}
	for i := range n.certificates {
		n.certificates[i] = certs.New(x509.Certificate{DNSNames: []string{"client"}}, n.cas[i%2])
	}
	writeCAs(t, n.dir, n.cas[:]...)
	n.text = fmt.Sprintf(`
listen: [rss://127.0.0.1:0, ws://127.0.0.1:0/ws]
longpoll: on
cert: %s/server.pem
key: %[1]s/server.key
client_ca: %[1]s/ca.pem
unlisted_roles: allow
authenticator: {procedure: com.app.who, methods: [tls]}
users:
  - {authid: service, role: r, ticket: t}
  - {authid: joe, role: r, ticket: first, scram: pencil, wampcra: ink}
  - {authid: device, role: r, cryptosign: [%s, %s]}
  - {authid: box, role: r, certificate: %s}
  - {authid: newbox, role: r, certificate: %s}
`, n.dir, publicKey, secondPublicKey(), fingerprint(n.certificates[0]), fingerprint(n.certificates[1]))
	n.Node, n.file = runFile(t, n.text)
	n.open("service", n.certificates[0], auth.MethodTicket, "service", "t")
	if _, err := n.sessions["service"].Register(t.Context(), "com.app.who", nil,
		func(context.Context, *wampclient.Invocation) (wampclient.Payload, error) {
			return wampclient.Args("r"), nil
		}); err != nil {
		t.Fatal(err)
	}
	n.open("ticket", nil, auth.MethodTicket, "joe", "first")
	n.open("scram", nil, auth.MethodScram, "joe", "pencil")
	n.open("wampcra", nil, auth.MethodCRA, "joe", "ink")
	n.open("key 1", nil, auth.MethodCryptosign, "device", privateKey)
	n.open("key 2", nil, auth.MethodCryptosign, "device", fmt.Sprintf("%x", secondPrivateKey))
	n.open("certificate 1", n.certificates[0], auth.MethodCertificate, "box", "")
	n.open("certificate 2", n.certificates[1], auth.MethodCertificate, "newbox", "")
	n.open("authenticator", n.certificates[2], auth.MethodCertificate, "guest", "")
	return n
}

func (n *credentialsNode) tlsWith(c *certs.Cert) *tls.Config {
	config := n.tls.Clone()
	if c != nil {
		config.Certificates = []tls.Certificate{c.TLS()}
	}
	return config
}

func (n *credentialsNode) open(name string, c *certs.Cert, method, authID, secret string) {
	n.t.Helper()
	credentials := &auth.Credentials{Method: method, AuthID: authID, Secret: auth.Secret(secret)}
	session, err := wampclient.Dial(n.t.Context(),
		wampclient.Config{URLs: n.URLs()[:1], TLS: n.tlsWith(c), Credentials: credentials, NoReconnect: true})
	if err != nil {
		n.t.Fatalf("cannot open the session %q: %v", name, err)
	}
	n.t.Cleanup(func() { session.Close() })
	n.sessions[name] = session
}

// reloadWith changes the configuration, and checks that exactly the named sessions have ended when
// the reload returns.
func (n *credentialsNode) reloadWith(old, replacement string, ended ...string) {
	n.t.Helper()
	n.text = strings.Replace(n.text, old, replacement, 1)
	if err := reload(n.t, n.Node, n.file, n.text); err != nil {
		n.t.Fatal(err)
	}
	works := func(name string) bool {
		_, err := n.sessions[name].Publish(n.t.Context(), "a.b", wampclient.Payload{},
			&wampclient.PublishOptions{Acknowledge: true})
		return err == nil
	}
	for _, name := range ended {
		if works(name) {
			n.t.Errorf("after removing %q, the session %q continues", old, name)
		}
		delete(n.sessions, name)
	}
	for name := range n.sessions {
		if !works(name) {
			n.t.Errorf("after removing %q, the session %q has ended", old, name)
		}
	}
}

func TestRemovedCredentialsEndTheirSessions(t *testing.T) {
	t.Parallel()
	n := runWithCredentials(t)
	poller, _ := dialLongPoll(t, n.URLs()[1])
	if got := poller.login("realm1", "joe", "first"); got != "realm1 r" {
		t.Fatalf(`the login over long polling gave %q, want "realm1 r"`, got)
	}
	n.reloadWith("", "")
	n.reloadWith("ticket: first, scram: pencil", "ticket: second, scram: pen")
	n.reloadWith("ticket: second, ", "", "ticket")
	if m := poller.receive(); len(m) != 3 || m[2] != wamp.CloseKilled {
		t.Errorf("the long polling session got %v", m)
	}
	n.reloadWith("scram: pen, ", "", "scram")
	n.reloadWith(publicKey+", ", "", "key 1")
	n.reloadWith(fingerprint(n.certificates[0]), strings.Repeat("ab", 32), "certificate 1")
	n.reloadWith("client_ca:", "#", "certificate 2", "authenticator")
}

func TestRemovedClientCAEndsItsSessions(t *testing.T) {
	t.Parallel()
	n := runWithCredentials(t)
	connected := dialTLS(t, n.server.Addrs()[0].String(), n.tlsWith(n.certificates[0]))
	writeCAs(t, n.dir, n.cas[1])
	n.reloadWith("", "", "certificate 1", "authenticator")
	if m := connected.hello("", auth.MethodCertificate); m.Type != wamp.Abort {
		t.Errorf("a client that connected before the reload got %v", m.Type)
	}
	n.open("certificate 2 again", n.certificates[1], auth.MethodCertificate, "newbox", "")
}
