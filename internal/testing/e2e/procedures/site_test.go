//go:build unix

package procedures

import (
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

const (
	histories = `history: ["realm1,app.,match=prefix,per_topic=50"]` + "\n"
	// roomCount is large enough that each of three nodes lacks some of the histories.
	roomCount  = 24
	bannedUser = "joe"
)

// site is a running set-up with data.
type site struct {
	*e2e.Setup
	secret func(name string) string // returns the current value of a file in secrets
	texts  map[string]string        // by topic, the retained event and the only event in its history
}

// startSite runs init with additional flags, and starts its nodes.
func startSite(t *testing.T, flags ...string) *site {
	t.Helper()
	s := &site{Setup: e2e.NewSetup(t, flags...)}
	s.secret = func(name string) string { return s.Read("secrets/" + name) }
	s.open()
	return s
}

// open starts the nodes, fills the rooms and bans a user.
func (s *site) open() {
	s.T.Helper()
	s.Write("kleeblatt.yaml", s.Read("kleeblatt.yaml")+histories)
	s.Start(s.Nodes...)

	s.texts = map[string]string{}
	backend := s.backend(s.Nodes[0])
	defer backend.Close()
	for i := range roomCount {
		s.store(backend, fmt.Sprint("app.room.", i))
	}

	s.revoke(backend, bannedUser)
}

// store publishes a retained event with a random text, and returns that text.
func (s *site) store(backend *client.Client, topic string) string {
	s.T.Helper()
	s.texts[topic] = rand.Text()
	options := &client.PublishOptions{Acknowledge: true, Retain: true}
	if _, err := backend.Publish(s.T.Context(), topic, client.Args(s.texts[topic]), options); err != nil {
		s.T.Fatalf("publishing to %s: %v", topic, err)
	}
	return s.texts[topic]
}

func (s *site) revoke(backend *client.Client, user string) {
	s.T.Helper()
	if _, err := e2e.Call(s.T, backend, wamp.ProcedureRevokeUser, user); err != nil {
		s.T.Fatalf("revoking %s: %v", user, err)
	}
}

func (s *site) password() *auth.Credentials {
	password := auth.Secret(s.secret("backend.password"))
	return &auth.Credentials{Method: auth.MethodScram, AuthID: "backend", Secret: password}
}

// token returns a token with the current secret. It has no iat, so a ban covers it, and a
// node that has lost the ban does not refuse it for its age.
func (s *site) token(user string) *auth.Credentials {
	claims := fmt.Sprintf(`{"iss": "app", "aud": "kleeblatt", "sub": %q, "exp": %d}`, user, time.Now().Unix()+900)
	return &auth.Credentials{
		Method: auth.MethodTicket,
		Secret: auth.Secret(certs.Token(s.secret("token.secret"), claims)),
	}
}

func (s *site) backend(nd *e2e.Node) *client.Client {
	s.T.Helper()
	return e2e.Connect(s.T, client.Config{Credentials: s.password(), NoReconnect: true}, nd.WS())
}

// logIn returns the error of a login.
func (s *site) logIn(nd *e2e.Node, credentials *auth.Credentials) error {
	ctx, cancel := e2e.Context(s.T)
	defer cancel()

	c, err := client.Dial(ctx, client.Config{URLs: []string{nd.WS()}, Credentials: credentials, NoReconnect: true})
	if err == nil {
		c.Close()
	}
	return err
}

// onEachNode runs a script on the machine of each running node, where $NODE is its name.
func (s *site) onEachNode(script string) {
	s.T.Helper()
	for _, nd := range e2e.Running(s.Nodes) {
		s.Shell(nd, "NODE="+nd.Name+"\n"+script)
	}
}

// restartOneAtATime is the manual's rolling restart.
func (s *site) restartOneAtATime(nodes ...*e2e.Node) {
	s.T.Helper()
	for _, nd := range nodes {
		s.Shell(nd, "kleeblatt wait")
		nd.Stop()
		s.Start(nd)
	}
}

// expectData checks the rooms and the ban on every running node.
func (s *site) expectData(when string) {
	s.T.Helper()
	running := e2e.Running(s.Nodes)
	for _, nd := range running {
		if err := s.logIn(nd, s.token(bannedUser)); !client.HasURI(err, wamp.ErrRevoked) {
			s.T.Errorf("%s, the login of the banned user at %s returns %v, want %s",
				when, nd.Name, err, wamp.ErrRevoked)
		}
		if err := s.logIn(nd, s.token("ann")); err != nil {
			s.T.Errorf("%s, another user cannot log in at %s: %v", when, nd.Name, err)
		}
	}

	topics := slices.Sorted(maps.Keys(s.texts))
	for _, kind := range []string{"history", "retained"} {
		got := s.Shell(running[0],
			fmt.Sprintf("for topic in %s; do kleeblatt %s get $topic; done", strings.Join(topics, " "), kind))
		for topic, text := range s.texts {
			if n := strings.Count(got, text); n != 1 {
				s.T.Errorf("%s, kleeblatt %s get %s prints its event %d times, want once", when, kind, topic, n)
			}
		}
	}
}

// finish checks the data before and after a restart of all running nodes, which must keep their
// stores.
func (s *site) finish() {
	s.T.Helper()
	s.expectData("after the procedure")
	before := s.storesSetAside()

	running := e2e.Running(s.Nodes)
	s.StopAll()
	s.Start(running...)

	s.expectData("after a restart of all nodes")
	if after := s.storesSetAside(); len(after) != len(before) {
		s.T.Errorf("the restart has set stores aside: %q", after)
	}
}

func (s *site) storesSetAside() []string {
	files, _ := filepath.Glob(filepath.Join(s.Dir, "data", "*", "store.db.aside-*")) // the pattern is valid
	return files
}
