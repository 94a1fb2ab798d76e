//go:build !slim

package node

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/wamp"
)

// runFile starts a standalone node whose listeners are in its configuration file.
func runFile(t *testing.T, text string) (n *Node, file string) {
	t.Helper()
	file = configFile(t, text)
	cfg, err := config.Parse([]string{"--config", file, "--admin", "off", "--gossip", "off", "--workers", "2"})
	if err != nil {
		t.Fatal(err)
	}
	n, err = startWith(cfg, slog.New(slog.DiscardHandler), embedderSettings{})
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, n)
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	return n, file
}

// listenersFile has the listeners inside and outside, and one without a name.
const listenersFile = `
listen: [inside=ws://127.0.0.1:0/a, outside=ws://127.0.0.1:0/b, ws://127.0.0.1:0/c]
bridge: shop
longpoll: on
realms: {shop: {}, bank: {login_roles: [teller]}, "tenant.*": {}}
unlisted_roles: allow
anonymous: {inside: backend}
users:
  - {authid: joe, role: admin, listeners: [inside], ticket: inner}
  - {authid: joe, role: clerk, listeners: [outside], ticket: outer}
  - {authid: ann, role: teller, ticket: any}
  - {authid: eve, role: clerk, realms: [tenant.a], listeners: [outside], ticket: eves}
  - {authid: service, role: auth, listeners: [inside], ticket: services}
`

// The test is not parallel, because its connections would leave too few descriptors for others.
func TestLoginsDifferByListener(t *testing.T) {
	n, _ := runFile(t, listenersFile)
	const denied, required = "authentication_denied", "authentication_required"
	for _, c := range []struct {
		realm, authID, ticket string
		want                  [3]string // the outcome on each listener
	}{
		{"shop", "", "", [3]string{"shop backend", required, required}},
		{"shop", "joe", "inner", [3]string{"shop admin", denied, denied}},
		{"shop", "joe", "outer", [3]string{denied, "shop clerk", denied}},
		{"shop", "ann", "any", [3]string{"shop teller", "shop teller", "shop teller"}},
		{"tenant.a", "joe", "inner", [3]string{"tenant.a admin", denied, denied}},
		{"tenant.a", "eve", "eves", [3]string{denied, "tenant.a clerk", denied}},
		{"tenant.b", "eve", "eves", [3]string{denied, denied, denied}},
		{"bank", "", "", [3]string{required, required, required}},
		{"bank", "joe", "inner", [3]string{"no_such_role", denied, denied}},
		{"bank", "ann", "any", [3]string{"bank teller", "bank teller", "bank teller"}},
	} {
		for i, address := range n.URLs() {
			longPoll, _ := dialLongPoll(t, address)
			for name, peer := range map[string]*jsonPeer{
				"WebSocket":    dialWebSocket(t, address),
				"long polling": longPoll,
			} {
				if got := peer.login(c.realm, c.authID, c.ticket); got != c.want[i] {
					t.Errorf("%+v by %s on listener %d: %s", c, name, i, got)
				}
			}
			var headers []string
			if c.authID != "" {
				headers = []string{
					"Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(c.authID+":"+c.ticket)),
				}
			}
			// The bridge caches the session of the first listener, and must not use it for the
			// others.
			status, text := post(t, address, "/publish?realm="+c.realm, `{"topic":"t"}`, headers...)
			if (status < 300) != strings.HasPrefix(c.want[i], c.realm) {
				t.Errorf("%+v by the bridge on listener %d: %d %s", c, i, status, text)
			}
		}
	}
}

func TestEveryKindOfListenerHasItsName(t *testing.T) {
	t.Parallel()
	dir := platform.SocketDir(t)
	roots := x509.NewCertPool()
	roots.AddCert(selfSigned(t, dir, "server").Leaf)
	var listen []string
	for _, name := range []string{"inside", "outside"} {
		for _, scheme := range []string{"ws", "wss", "rs", "rss", "quic"} {
			listen = append(listen, name+"="+scheme+"://127.0.0.1:0")
		}
		listen = append(listen, name+"=unix://"+filepath.Join(dir, name))
	}
	n, _ := runFile(t,
		fmt.Sprintf("listen: [%s]\ncert: %s/server.pem\nkey: %[2]s/server.key\nanonymous: {inside: guest}\n"+
			"unlisted_roles: allow\nusers: [{authid: joe, role: clerk, listeners: outside, ticket: t}]",
			strings.Join(listen, ", "), dir))
	for i, address := range n.URLs() {
		addresses := []string{address}
		if host, isWebSocket := strings.CutPrefix(address, "ws://"); isWebSocket {
			addresses = append(addresses, "rs://"+host)
		}
		for _, address := range addresses {
			for name, proof := range map[string]*auth.Credentials{
				"inside":  nil,
				"outside": {Method: auth.MethodTicket, AuthID: "joe", Secret: "t"},
			} {
				c, err := wampclient.Dial(t.Context(), wampclient.Config{
					URLs:        []string{address},
					TLS:         &tls.Config{RootCAs: roots},
					Credentials: proof,
					NoReconnect: true,
				})
				if err == nil {
					c.Close()
				}
				isRefused := wampclient.HasURI(err, wamp.ErrAuthenticationRequired) ||
					wampclient.HasURI(err, wamp.ErrNoMatchingAuthMethod)
				if isAllowed := strings.HasPrefix(listen[i], name); (isAllowed && err != nil) ||
					(!isAllowed && !isRefused) {
					t.Errorf("the login for %s on %s (%s): %v", name, address, listen[i], err)
				}
			}
		}
	}
}

func TestLongPollingStaysOnItsListener(t *testing.T) {
	t.Parallel()
	n, _ := runFile(t, listenersFile)
	peer, path := dialLongPoll(t, n.URLs()[0])
	for _, verb := range []string{"/send", "/receive"} {
		if status, _ := post(t, n.URLs()[1], path+verb, `[1,"shop",{"roles":{"caller":{}}}]`); status !=
			http.StatusNotFound {
			t.Errorf("%s on another listener: status %d", verb, status)
		}
	}
	if got := peer.login("shop", "", ""); got != "shop backend" {
		t.Errorf(`the login on the transport's own listener gave %q, want "shop backend"`, got)
	}
}

func TestAuthenticatorsDifferByListener(t *testing.T) {
	t.Parallel()
	n, _ := runFile(t, listenersFile+`
authenticator:
  - {procedure: staff, methods: [ticket], listeners: [inside]}
  - {procedure: customers, methods: [ticket], listeners: [outside]}
`)
	inside, outside, unnamed := n.URLs()[0], n.URLs()[1], n.URLs()[2]
	anonymous := dialWebSocket(t, inside)
	anonymous.login("shop", "", "")
	if response := anonymous.ask(64, 1, dict{}, "customers"); response[len(response)-2] != wamp.ErrNotAuthorized {
		t.Errorf("an anonymous client registers the authenticator of another listener: %v", response)
	}
	service := dialWebSocket(t, inside)
	service.login("shop", "service", "services")
	service.register("customers")

	customer := dialWebSocket(t, outside)
	customer.startLogin("shop", "zoe", "zoes")
	service.answer("clerk")
	if got := loginOutcome(customer.receive()); got != "shop clerk" {
		t.Errorf("on the authenticator's listener: %s", got)
	}
	for address, want := range map[string]string{inside: "authentication_failed", unnamed: "authentication_denied"} {
		if got := dialWebSocket(t, address).login("shop", "zoe", "zoes"); got != want {
			t.Errorf("on %s: %s, want %s", address, got, want)
		}
	}

	// The name and the ticket of a user of the other listener stay out of the authenticator's
	// reach.
	impostor := dialWebSocket(t, outside)
	impostor.startLogin("shop", "service", "services")
	if args := fmt.Sprint(service.answer("clerk")); strings.Contains(args, "services") {
		t.Errorf("the authenticator got a configured user's ticket: %s", args)
	}
	if got := loginOutcome(impostor.receive()); got != "authentication_denied" {
		t.Errorf("under a configured name: %s", got)
	}
}

func TestReloadAppliesListeners(t *testing.T) {
	t.Parallel()
	const authenticator = "authenticator: {procedure: who, methods: [ticket], listeners: [outside]}\n"
	for _, c := range []struct{ old, new, ends string }{
		{"bridge: shop", "bridge: shop", ""},
		{"{inside: backend}", "{outside: backend}", "anonymous"},
		{"{inside: backend}", "{inside: backend, outside: guest}", ""},
		{"role: clerk, listeners: [outside]", "role: clerk, listeners: []", "joe outside"},
		{"role: teller,", "role: teller, listeners: [inside],", "ann"},
		{"[ticket], listeners: [outside]", "[ticket], listeners: [inside]", "zoe"},
		{"shop: {}", "shop: {login_roles: [backend, admin, clerk, auth]}", "ann"},
	} {
		// A subtest closes its clients first, so that its node does not wait for them.
		t.Run(c.new, func(t *testing.T) {
			n, file := runFile(t, listenersFile+authenticator)
			sessions := map[string]*jsonPeer{}
			join := func(name string, listener int, authID, ticket string) {
				sessions[name] = dialWebSocket(t, n.URLs()[listener])
				sessions[name].startLogin("shop", authID, ticket)
				if name == "zoe" {
					sessions["service"].answer("clerk")
				}
				if got := loginOutcome(sessions[name].receive()); !strings.HasPrefix(got, "shop") {
					t.Fatalf("the login of %s gave %q, want it admitted to shop", name, got)
				}
			}
			join("anonymous", 0, "", "")
			join("joe inside", 0, "joe", "inner")
			join("joe outside", 1, "joe", "outer")
			join("ann", 2, "ann", "any")
			join("service", 0, "service", "services")
			sessions["service"].register("who")
			join("zoe", 1, "zoe", "zoes")
			if err := reload(t, n, file, strings.Replace(listenersFile+authenticator, c.old, c.new, 1)); err != nil {
				t.Fatal(err)
			}
			for name, peer := range sessions {
				response := peer.ask(32, 2, dict{}, "t")
				if ended := fmt.Sprint(response[0]) == "6"; ended != (name == c.ends) {
					t.Errorf("after the change to %s, %s got %v", c.new, name, response)
				}
			}
		})
	}
}

// A reload leaves the listeners as they are, so it must not apply logins that were written for
// other listeners.
func TestReloadRejectsRenamedListeners(t *testing.T) {
	t.Parallel()
	n, file := runFile(t, listenersFile)
	swapped := strings.NewReplacer("inside=", "outside=", "outside=", "inside=").Replace(listenersFile)
	if err := reload(t, n, file, swapped); err == nil ||
		!strings.Contains(err.Error(), "ws://127.0.0.1:0/a was renamed") {
		t.Errorf("swapped names: %v", err)
	}
	if err := reload(t, n, file, strings.Replace(listenersFile, "0/c]", "0/c, spare=rs://127.0.0.1:0]", 1)); err !=
		nil {
		t.Errorf("an additional listener: %v", err)
	}
}
