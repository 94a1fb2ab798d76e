//go:build !slim

package node

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/wamp"
)

// loopbackIssuer is an OpenID Connect provider with a private CA.
type loopbackIssuer struct {
	*httptest.Server
	key    atomic.Int32           // the number of the key that it publishes; 0: it is down; -1: none
	kid    atomic.Pointer[string] // nil: the number of the key
	stray  atomic.Int32           // requests for other paths
	config string
}

func startIssuer(t *testing.T) *loopbackIssuer {
	t.Helper()
	i := &loopbackIssuer{}
	i.key.Store(1)
	i.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch key := i.key.Load(); {
		case key == 0:
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == "/.well-known/openid-configuration":
			fmt.Fprintf(w, `{"issuer":"https://%s","jwks_uri":"https://%[1]s/keys"}`, r.Host)
		case r.URL.Path == "/keys" && key < 0:
			io.WriteString(w, `{"keys":[]}`)
		case r.URL.Path == "/keys" && i.kid.Load() != nil:
			io.WriteString(w, keySetOf(*i.kid.Load(), byte(key)))
		case r.URL.Path == "/keys":
			io.WriteString(w, keySetOf(fmt.Sprint(key), byte(key)))
		default:
			i.stray.Add(1)
			io.WriteString(w, keySetOf("9", 9))
		}
	}))
	cert := certs.Loopback()
	ca, _, err := cert.Write(t.TempDir(), "ca")
	if err != nil {
		t.Fatal(err)
	}
	i.TLS = &tls.Config{Certificates: []tls.Certificate{cert.TLS()}}
	i.Config.ErrorLog = log.New(io.Discard, "", 0) // a node that closes may interrupt a handshake
	i.StartTLS()
	t.Cleanup(i.Close)
	i.config = fmt.Sprintf("unlisted_roles: allow\njwt:\n  issuer: %s\n  audience: off\n  ca: %s\n  role: customer\n",
		i.URL, ca)
	return i
}

func (i *loopbackIssuer) token(key byte) string {
	return issuedBy(i.URL, key, fmt.Sprintf(`"kid":"%d"`, key))
}

// admitted logs in with a token of that key. It tries again after wamp.error.unavailable, as
// clients do, because a slow machine can exceed the time that a login waits, and the withdrawal of
// a key interrupts the logins in progress.
func (i *loopbackIssuer) admitted(t *testing.T, n *Node, token string) bool {
	t.Helper()
	var got string
	eventually(t, "the login is decided", func() bool {
		got = tokenLogin(t, n, "realm1", "", token)
		return !strings.Contains(got, wamp.ErrUnavailable)
	})
	return strings.HasPrefix(got, wamp.Welcome.String())
}

func keyAlarm(n *Node, text string) bool {
	_, alarms := n.Alarms()
	return slices.ContainsFunc(alarms, func(a alarm.Alarm) bool {
		return a.Name == "token_keys_unreachable" && strings.Contains(a.Text, text)
	})
}

func TestUnknownKidFetchesRotatedKeys(t *testing.T) {
	t.Parallel()
	i := startIssuer(t)
	n, logged := runLogged(t, embedderSettings{}, "--config", configFile(t, i.config))
	settle(t, n)
	eventually(t, "the node has keys", func() bool { return logged.contains("fetched new JSON Web Token keys") })
	eventually(t, "the first key is accepted", func() bool { return i.admitted(t, n, i.token(1)) })
	old := ticketSession(t, n, "realm1", "", i.token(1))
	i.key.Store(2)
	if !i.admitted(t, n, i.token(2)) {
		t.Error("the first token with the new key was denied")
	}
	old.expect(wamp.Goodbye)
	old.conn.Close()
}

func TestTokenCannotSupplyKeyURL(t *testing.T) {
	t.Parallel()
	i := startIssuer(t)
	n := runCluster(t, 1, "--config", configFile(t, i.config))[0]
	header := fmt.Sprintf(`"kid":"9","jku":"%s/jku","x5u":"%[1]s/x5u","jwk":%s`,
		i.URL, strings.Trim(keySetOf("9", 9)[len(`{"keys":`):], "[]}")+"}")
	for _, iss := range []string{i.URL, i.URL + "/other"} {
		if i.admitted(t, n, issuedBy(iss, 9, header)) || i.stray.Load() != 0 {
			t.Errorf("a token of %s supplied its own key, or caused %d requests", iss, i.stray.Load())
		}
	}
}

func TestReloadFetchesKeysAndKeepsSessions(t *testing.T) {
	t.Parallel()
	i := startIssuer(t)
	file := configFile(t, i.config)
	n := runCluster(t, 1, "--config", file)[0]
	eventually(t, "the first key is accepted", func() bool { return i.admitted(t, n, i.token(1)) })
	c := ticketSession(t, n, "realm1", "", i.token(1))
	byURL := i.config + "  keys: " + i.URL + "/keys\n"
	for _, key := range []int32{1, 0} { // another URL with the same key, then an outage
		i.key.Store(key)
		if err := reload(t, n, file, byURL); err != nil {
			t.Fatal(err)
		}
		c.publish("shop.sold", 1)
	}
	i.key.Store(2)
	if err := reload(t, n, file, byURL); err != nil {
		t.Fatal(err)
	}
	c.expect(wamp.Goodbye)
	c.conn.Close()
}

func TestStartWhileIssuerIsDown(t *testing.T) {
	t.Parallel()
	i := startIssuer(t)
	data := t.TempDir()
	start := func(config string) *Node {
		return runCluster(t, 1, "--config", configFile(t, config), "--data", data)[0]
	}
	unavailable := func(n *Node) bool {
		return strings.Contains(tokenLogin(t, n, "realm1", "", i.token(1)), wamp.ErrUnavailable)
	}
	n := start(i.config)
	if !i.admitted(t, n, i.token(1)) {
		t.Fatal("a login right after the start was denied")
	}
	n.Close()

	i.key.Store(0)
	n = start(i.config)
	ticketSession(t, n, "realm1", "", i.token(1)).conn.Close()
	eventually(t, "the alarm is raised", func() bool { return keyAlarm(n, "keeps the previous ones") })
	n.Close()

	saved, _ := filepath.Glob(filepath.Join(data, "jwks-*"))
	if len(saved) != 1 {
		t.Fatalf("saved key sets: %q", saved)
	}
	if err := os.Truncate(saved[0], 150); err != nil {
		t.Fatal(err)
	}
	n = start(i.config)
	if !unavailable(n) {
		t.Error("without usable keys, a login did not fail with a retryable error")
	}
	eventually(t, "the alarm is raised", func() bool { return keyAlarm(n, "has none") })
	i.key.Store(1)
	eventually(t, "the alarm ends", func() bool { return !keyAlarm(n, "") })
	ticketSession(t, n, "realm1", "", i.token(1)).conn.Close()
	n.Close()

	i.key.Store(0)
	if !unavailable(start(i.config + "  keys: " + i.URL + "/keys\n")) {
		t.Error("the saved keys of one URL were used for another")
	}
}

func TestSignatureFailureFetchesRotatedKeys(t *testing.T) {
	t.Parallel()
	for _, kid := range []string{"main", ""} {
		t.Run("kid="+kid, func(t *testing.T) {
			t.Parallel()
			i := startIssuer(t)
			i.kid.Store(&kid)
			n := runCluster(t, 1, "--config", configFile(t, i.config))[0]
			header := fmt.Sprintf(`"kid":%q`, kid)
			eventually(t, "the first key is accepted", func() bool {
				return i.admitted(t, n, issuedBy(i.URL, 1, header))
			})
			i.key.Store(2)
			if !i.admitted(t, n, issuedBy(i.URL, 2, header)) {
				t.Error("the first token with the new key was denied")
			}
			if i.admitted(t, n, issuedBy(i.URL, 1, header)) {
				t.Error("the replaced key is still accepted")
			}
		})
	}
}

func TestIssuerWithdrawsItsLastKey(t *testing.T) {
	t.Parallel()
	i := startIssuer(t)
	data := t.TempDir()
	start := func() *Node {
		return runCluster(t, 1, "--config", configFile(t, i.config+"  refresh: 1s\n"), "--data", data)[0]
	}
	keyless := func(n *Node) bool {
		_, alarms := n.Alarms()
		return slices.ContainsFunc(alarms, func(a alarm.Alarm) bool {
			return a.Name == "token_keys_missing" && a.Severity == alarm.Critical
		})
	}
	n := start()
	eventually(t, "the first key is accepted", func() bool { return i.admitted(t, n, i.token(1)) })
	c := ticketSession(t, n, "realm1", "", i.token(1))
	i.key.Store(-1)
	eventually(t, "the alarm is raised", func() bool { return keyless(n) })
	c.expect(wamp.Goodbye)
	c.conn.Close()
	if i.admitted(t, n, i.token(1)) {
		t.Error("the withdrawn key is accepted")
	}
	n.Close()

	i.key.Store(0)
	n = start()
	if got := tokenLogin(t, n, "realm1", "", i.token(1)); !strings.Contains(got, wamp.ErrUnavailable) {
		t.Errorf("after a restart during an outage: %s", got)
	}
	eventually(t, "the alarm is raised again", func() bool { return keyless(n) })
	i.key.Store(2)
	eventually(t, "the alarm ends", func() bool { return !keyless(n) })
}
