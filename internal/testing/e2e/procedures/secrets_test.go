//go:build unix

package procedures

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

func TestRotateTheBackendPassword(t *testing.T) {
	s := startSite(t)
	old := s.password()
	intruder := s.backend(s.Nodes[1])

	s.Write("secrets/backend.password", rand.Text())
	s.reloadEachNode()
	e2e.Call(t, s.backend(s.Nodes[0]), wamp.ProcedureRevokeUser, "backend") // it ends the caller's session too

	e2e.Eventually(t, "the session with the old password has ended", func() bool {
		return intruder.Context().Err() != nil
	})
	s.finish()
	for _, nd := range s.Nodes {
		if err := s.logIn(nd, old); !client.HasURI(err, wamp.ErrAuthenticationDenied) {
			t.Errorf("a login at %s with the old password returns %v", nd.Name, err)
		}
		if err := s.logIn(nd, s.password()); err != nil {
			t.Errorf("a login at %s with the new password fails: %v", nd.Name, err)
		}
	}
}

func TestRotateTheTokenSecret(t *testing.T) {
	s := startSite(t)
	old := s.token("ann")
	ann := e2e.Connect(t, client.Config{Credentials: old, NoReconnect: true}, s.Nodes[1].WS())

	s.Write("secrets/token.secret", rand.Text()+rand.Text())
	s.reloadEachNode()

	e2e.Eventually(t, "the session with the old token has ended", func() bool { return ann.Context().Err() != nil })
	s.finish()
	if err := s.logIn(s.Nodes[0], old); !client.HasURI(err, wamp.ErrAuthenticationDenied) {
		t.Errorf("a login with a token of the old secret returns %v", err)
	}
}

func TestRotateTheAdminToken(t *testing.T) {
	s := startSite(t)
	s.Write("old.token", s.secret("admin.token"))
	expectOnlyTheNewToken := func() {
		for _, nd := range s.Nodes {
			s.Shell(nd, fmt.Sprintf("kleeblatt sessions --admin %s --token-file secrets/admin.token\n"+
				"if kleeblatt sessions --admin %[1]s --token-file old.token; then exit 1; fi", nd.Admin))
		}
	}

	s.Write("secrets/admin.token", rand.Text())
	expectOnlyTheNewToken()

	s.finish()
	expectOnlyTheNewToken()
}

// authorizer is a backend that allows every request that is signed with its secret.
type authorizer struct{ secret atomic.Value }

func (a *authorizer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(a.secret.Load().(string), "whsec_"))
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%s.", r.Header.Get("Webhook-Id"), r.Header.Get("Webhook-Timestamp"))
	io.Copy(mac, r.Body)

	if !strings.Contains(r.Header.Get("Webhook-Signature"), base64.StdEncoding.EncodeToString(mac.Sum(nil))) {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, `{"args": [true]}`)
}

func TestRotateTheHTTPSecret(t *testing.T) {
	backend := new(authorizer)
	server := httptest.NewServer(backend)
	defer server.Close()
	s := startSite(t, "--backend", server.URL)
	expectDecisions := func() {
		for _, nd := range s.Nodes {
			e2e.Subscribe(t, e2e.Connect(t, client.Config{Credentials: s.token("ann")}, nd.WS()),
				"app.room."+rand.Text())
		}
	}
	backend.secret.Store(s.secret("http.secret"))
	next := "whsec_" + base64.StdEncoding.EncodeToString([]byte(rand.Text()))

	// An editor adds the line break that the file may lack.
	s.Write("secrets/http.secret", strings.TrimSpace(s.secret("http.secret"))+"\n"+next+"\n")
	s.reloadEachNode()
	expectDecisions()

	backend.secret.Store(next)
	expectDecisions()

	s.Write("secrets/http.secret", next+"\n")
	s.reloadEachNode()
	s.finish()
	expectDecisions()
}
