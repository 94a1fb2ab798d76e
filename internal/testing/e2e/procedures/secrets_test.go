//go:build unix

package procedures

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

const rotationGuide = "security/rotating-secrets.md"

// rotationSteps returns the numbered steps below a heading of the guide.
func rotationSteps(t *testing.T, heading string) []string {
	_, section, _ := strings.Cut(e2e.ReadFile(t, e2e.Path("docs/"+rotationGuide)), "## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	return regexp.MustCompile(`(?m)^\d\. `).Split(section, -1)[1:]
}

// follow runs the commands of a step, replaces the settings that it shows, and applies them.
func (s *site) follow(step string) {
	s.T.Helper()
	for _, block := range regexp.MustCompile("(?s)```(sh|yml)\n(.*?)```").FindAllStringSubmatch(step, -1) {
		if block[1] == "sh" {
			s.Shell(s.Nodes[0], block[2])
			continue
		}

		setting := strings.TrimSpace(block[2])
		key, _, _ := strings.Cut(setting, ":")
		current := regexp.MustCompile(` *\b` + key + `: (\[.*?\]|\{.*?\}|\S+)`).FindString(s.Read("kleeblatt.yaml"))
		s.Edit("kleeblatt.yaml", strings.TrimSpace(current), setting)
	}

	if strings.Contains(step, "apply") {
		s.Shell(s.Nodes[0], e2e.GuideBlocks(s.T, rotationGuide, "", "sh")[0])
	}
}

// expectLogin checks on every node whether a login succeeds.
func (s *site) expectLogin(what string, credentials *auth.Credentials, want bool) {
	s.T.Helper()
	for _, nd := range s.Nodes {
		if err := s.logIn(nd, credentials); (err == nil) != want {
			s.T.Errorf("the login with %s at %s returns %v, want success: %t", what, nd.Name, err, want)
		}
	}
}

// useNext makes the site log in with the new secrets of the guide's first step.
func (s *site) useNext() (restore func()) {
	usual := s.secret
	s.secret = func(name string) string {
		base, _, _ := strings.Cut(name, ".")
		return usual(base + ".next")
	}
	return func() { s.secret = usual }
}

func TestRotateThePasswordAndTheTokenSecret(t *testing.T) {
	s := startSite(t)
	for heading, credentials := range map[string]func() *auth.Credentials{
		"Passwords":    s.password,
		"Token secret": func() *auth.Credentials { return s.token("ann") },
	} {
		steps := rotationSteps(t, heading)
		old := credentials()

		s.follow(steps[0])
		restore := s.useNext()
		next := credentials()
		restore()
		s.restartOneAtATime(s.Nodes[1])
		s.expectLogin("the old secret of "+heading, old, true)
		s.expectLogin("the new secret of "+heading, next, true)

		s.follow(steps[1])
		s.follow(steps[2])
		s.expectLogin("the removed secret of "+heading, old, false)
		s.expectLogin("the new secret of "+heading, next, true)
	}
	s.finish()
}

func TestRotateTheAdminToken(t *testing.T) {
	s := startSite(t)
	steps := rotationSteps(t, "Admin token")
	isAccepted := func(token string) bool {
		const script = "printf %%s %s >try.token; kleeblatt sessions --admin %s --token-file try.token || true"
		return strings.Contains(s.Shell(s.Nodes[0], fmt.Sprintf(script, token, s.Nodes[1].Admin)), "SESSION")
	}
	old := s.secret("admin.token")

	s.follow(steps[0])
	next := s.secret("admin.next")
	if !isAccepted(old) || !isAccepted(next) {
		t.Error("during the rotation, a node refuses one of the two tokens")
	}

	s.follow(steps[2])
	if isAccepted(old) || !isAccepted(next) {
		t.Error("after the rotation, a node accepts the old token or refuses the new one")
	}
}

func TestRotateTheHTTPSecret(t *testing.T) {
	// The backend allows a subscription if the request is signed with its secret.
	var secret atomic.Value
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret.Load().(string), "whsec_"))
		body, _ := io.ReadAll(r.Body)
		mac := hmac.New(sha256.New, key)
		fmt.Fprintf(mac, "%s.%s.%s", r.Header.Get("webhook-id"), r.Header.Get("webhook-timestamp"), body)

		signature := base64.StdEncoding.EncodeToString(mac.Sum(nil))
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"args": [%t]}`, strings.Contains(r.Header.Get("webhook-signature"), signature))
	}))
	defer backend.Close()

	s := startSite(t, "--backend", backend.URL)
	steps := rotationSteps(t, "HTTP secret")
	ann := e2e.Connect(t, client.Config{Credentials: s.token("ann")}, s.Nodes[1].WS())
	rooms := 0
	isVerifiedBy := func(value string) bool {
		secret.Store(value)
		rooms++
		_, err := ann.Subscribe(t.Context(), fmt.Sprint("app.room.", rooms), wamp.Exact, func(client.Event) {})
		return err == nil
	}
	old := s.secret("http.secret")

	s.follow(steps[0])
	next := s.secret("http.next")
	if !isVerifiedBy(old) || !isVerifiedBy(next) {
		t.Error("during the rotation, a request lacks the signature of one of the two secrets")
	}

	s.follow(steps[2])
	if isVerifiedBy(old) || !isVerifiedBy(next) {
		t.Error("after the rotation, a request has the old signature or lacks the new one")
	}
}
