//go:build !slim

package node

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The tests connect over loopback as a trusted proxy, which reports the clients' addresses.
func runThrottled(t *testing.T, limit string) *Node {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys")
	showKeys(t, keys, 1)
	file := configFile(t, `
anonymous: guest
users: [{authid: joe, role: backend, ticket: right}, {authid: ann, role: backend, wampcra: right}]
unlisted_roles: allow
jwt: {keys: `+keys+`, issuer: off, audience: kleeblatt, role: customer}`)
	return runCluster(t, 1, "--config", file,
		"--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1", "--longpoll", "on",
		"--trusted-proxies", "127.0.0.1", "--insecure", "--limit-failed-logins", limit)[0]
}

// A loginFunc returns the URI with which a login was refused, or "".
type loginFunc func(t *testing.T, n *Node, from, authID, secret string) string

func rawSocketLogin(t *testing.T, n *Node, from, authID, secret string) string {
	t.Helper()
	header := "PROXY TCP4 " + from + " 192.0.2.1 4711 443\r\n"
	if strings.Contains(from, ":") {
		header = "PROXY TCP6 " + from + " 2001:db8::1 4711 443\r\n"
	}
	c := dial(t, n, header)
	hello := &codec.HelloDetails{Roles: allRoles, AuthID: authID}
	if secret != "" {
		hello.AuthMethods = []string{auth.MethodTicket}
	}
	c.send(codec.AppendHello(nil, ser, "realm1", hello))
	m, err := c.read()
	if err == nil && m.Type == wamp.Challenge {
		c.send(codec.AppendAuthenticate(nil, ser, secret, nil))
		m, err = c.read()
	}
	if err != nil {
		t.Fatal(err)
	}
	if m.Type == wamp.Welcome {
		return ""
	}
	return string(m.URI)
}

func postFrom(t *testing.T, n *Node, from, path, body string, authorize func(*http.Request)) (*http.Response, string) {
	t.Helper()
	return sendPost(t, "ws://"+n.server.Addrs()[1].String(), path, body, func(r *http.Request) {
		r.Header.Set("X-Forwarded-For", from)
		authorize(r)
	})
}

func bridgeLogin(t *testing.T, n *Node, from, authID, secret string) string {
	t.Helper()
	a, text := postFrom(t, n, from, "/publish", `{"topic":"a.b"}`, func(r *http.Request) {
		if authID != "" {
			r.SetBasicAuth(authID, secret)
		} else if secret != "" {
			r.Header.Set("Authorization", "Bearer "+secret)
		}
	})
	switch {
	case a.StatusCode == http.StatusOK:
		return ""
	case a.StatusCode == http.StatusUnauthorized:
		return wamp.ErrAuthenticationDenied
	case a.StatusCode == http.StatusTooManyRequests && a.Header.Get("Retry-After") != "":
		return wamp.ErrUnavailable
	}
	return a.Status + ": " + text
}

func TestFailedLoginsAreThrottled(t *testing.T) {
	t.Parallel()
	const denied, throttled = wamp.ErrAuthenticationDenied, wamp.ErrUnavailable
	for name, login := range map[string]loginFunc{"rawsocket": rawSocketLogin, "bridge": bridgeLogin} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := runThrottled(t, "2")
			want := func(uri, from, authID, secret string) {
				t.Helper()
				if got := login(t, n, from, authID, secret); got != uri {
					t.Errorf("%q from %s with %.10q: got %q, want %q", authID, from, secret, got, uri)
				}
			}
			want("", "203.0.113.7", "joe", "right")
			want(denied, "203.0.113.7", "joe", "guess1")
			want(denied, "203.0.113.7", "nobody", "guess2")
			want(throttled, "203.0.113.7", "joe", "right")
			want("", "203.0.113.7", "", "")
			want("", "203.0.113.8", "joe", "right")

			want(denied, "2001:db8:1::1", "", tokenOf(2, time.Hour))
			want(denied, "2001:db8:1::2", "", tokenOf(3, time.Hour))
			want(throttled, "2001:db8:1::3", "joe", "right")

			for i := range 4 {
				want(denied, "127.0.0.1", "joe", fmt.Sprint("guess", i))
				want(denied, "203.0.113.9", "", tokenOf(1, -time.Hour*time.Duration(1+i)))
			}
			want("", "203.0.113.9", "", tokenOf(1, time.Hour))

			eventually(t, "the alarm is raised", func() bool {
				_, alarms := n.Alarms()
				return slices.ContainsFunc(alarms, func(a alarm.Alarm) bool { return a.Name == "logins_throttled" })
			})
		})
	}
}

// The bridge tries a ticket before wampcra. That must not count when wampcra succeeds.
func TestBridgeMethodsAreOneLogin(t *testing.T) {
	t.Parallel()
	n := runThrottled(t, "1")
	for range 2 {
		if uri := bridgeLogin(t, n, "203.0.113.7", "ann", "right"); uri != "" {
			t.Fatalf("a bridge login with the right password failed with %s", uri)
		}
	}
}

func TestLongPollSharesTheThrottle(t *testing.T) {
	t.Parallel()
	n := runThrottled(t, "1")
	rawSocketLogin(t, n, "203.0.113.7", "joe", "guess")
	post := func(path, body string) string {
		_, text := postFrom(t, n, "203.0.113.7", "/longpoll/"+path, body, func(*http.Request) {})
		return text
	}
	_, id, _ := strings.Cut(post("open", `{"protocols":["wamp.2.json"]}`), `"transport":"`)
	id, _, _ = strings.Cut(id, `"`)
	post(id+"/send", `[1,"realm1",{"roles":{"caller":{}},"authid":"joe","authmethods":["ticket"]}]`)
	if got := post(id+"/receive", ""); !strings.Contains(got, "limits.failed_logins") {
		t.Errorf("got %s", got)
	}
}
