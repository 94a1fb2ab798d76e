package bridge

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/web/pipe"
	"kleeblatt/internal/web/pool"
)

// router imitates a node on pipes. The token USER.N logs in as USER, and that of the user "slow"
// gets no response. A realm or topic that starts with "wamp." fails with that URI, and the realm
// "full" with no_such_realm. The procedure "slow" never returns. The procedure "large" returns
// largeArgs, and a subscriber of the topic "large" gets them as an event.
type router struct {
	dialed atomic.Int64
	refuse atomic.Bool
}

var (
	largeArgs = `["` + strings.Repeat("x", 1<<20) + `"]`
	eve       = reserve.Owner{Realm: "acme", User: "eve"}
)

func (r *router) dial(Client) (net.Conn, error) {
	if r.refuse.Load() {
		return nil, errors.New("nobody is at home")
	}
	n := r.dialed.Add(1)
	mustOpen, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		hello := make([]byte, 4)
		if _, err := readFull(theirs, hello); err != nil {
			return
		}
		theirs.Write([]byte{0x7f, 0xf1, 0, 0})
		respond(pipe.New(theirs, nil), uint64(n))
	}()
	return mustOpen, nil
}

func respond(c *pipe.Conn, session uint64) {
	reply := func(format string, args ...any) { c.Write(nil, fmt.Appendf(nil, format, args...)) }
	var realm string
	for {
		var m codec.Message
		if _, err := c.NextMessageSize(); err != nil || readAndParseMessage(c, &m) != nil {
			return
		}
		uri := string(m.URI)
		switch {
		case m.Type == wamp.Goodbye:
			reply(`[6,{},%q]`, wamp.CloseGoodbyeAndOut)
		case m.Type == wamp.Hello && uri == "full":
			reply(`[3,{},%q]`, wamp.ErrNoSuchRealm)
		case m.Type == wamp.Hello && strings.HasPrefix(uri, "wamp."):
			reply(`[3,{},%q]`, uri)
		case m.Type == wamp.Hello && strings.Contains(string(m.Dict), "ticket"):
			realm = uri
			reply(`[4,"ticket",{}]`)
		case m.Type == wamp.Hello:
			reply(`[2,%d,{"realm":%q,"authid":"a%d","authmethod":"anonymous"}]`, session, uri, session)
		case strings.HasPrefix(uri, "slow"):
		case m.Type == wamp.Authenticate:
			user, _, _ := strings.Cut(uri, ".")
			provider := map[bool]string{true: "dynamic", false: "static"}[user == "dynamic"]
			reply(`[2,%d,{"realm":%q,"authid":%q,"authmethod":"ticket","authprovider":%q}]`,
				session, realm, user, provider)
		case strings.HasPrefix(uri, "wamp."):
			reply(`[8,%d,%d,{},%q]`, m.Type, m.Request, uri)
		case m.Type == wamp.Publish:
			reply(`[17,%d,7]`, m.Request)
		case m.Type == wamp.Call:
			reply(`[50,%d,{},%s]`, m.Request, largeArgs)
		case m.Type == wamp.Subscribe:
			reply(`[33,%d,%[1]d]`, m.Request)
			if uri == "large" {
				reply(`[36,%d,7,{},%s]`, m.Request, largeArgs)
			}
		}
	}
}

func testSessions(dial func(Client) (net.Conn, error), timeout time.Duration) *sessionCache {
	return newSessionCache(newSessionOpener(&Config{Dial: dial, HelloTimeout: timeout}), pool.New(0, pool.FullError{}))
}

func readFull(c net.Conn, b []byte) (int, error) {
	for n := 0; n < len(b); {
		k, err := c.Read(b[n:])
		n += k
		if err != nil {
			return n, err
		}
	}
	return len(b), nil
}

func readFrame(c net.Conn) error {
	var head [4]byte
	if _, err := readFull(c, head[:]); err != nil {
		return err
	}
	_, err := readFull(c, make([]byte, int(head[1])<<16|int(head[2])<<8|int(head[3])))
	return err
}

func write(c net.Conn, b []byte) {
	c.Write(append([]byte{0, byte(len(b) >> 16), byte(len(b) >> 8), byte(len(b))}, b...))
}

func TestSessionsAreReused(t *testing.T) {
	var r router
	s := testSessions(r.dial, time.Minute)
	defer s.close()
	join := func(creds credentials, realm string) *caller {
		t.Helper()
		l, err := s.getOrLogIn(t.Context(), creds, realm)
		if err != nil {
			t.Fatal(err)
		}
		s.release(l)
		return l.caller
	}
	a := join(credentials{}, "r")
	if join(credentials{}, "r") != a || r.dialed.Load() != 1 {
		t.Error("the second request of an anonymous client has a session of its own")
	}
	if join(credentials{}, "other") == a || join(credentials{authID: "joe", secret: "x"}, "r") == a ||
		join(credentials{authID: "joe", secret: "y"}, "r") == join(credentials{authID: "joe", secret: "x"}, "r") {
		t.Error("other credentials got the same session")
	}
	a.close()
	if b := join(credentials{}, "r"); b == a {
		t.Error("a session that has ended is used again")
	}
}

// However busy a client is, its authenticator is called again every minute. A request in flight
// keeps its session.
func TestAuthenticatorLoginsAreRepeated(t *testing.T) {
	for user, wantLogins := range map[string]int64{"dynamic": 3, "joe": 1} {
		synctest.Test(t, func(t *testing.T) {
			var r router
			s := testSessions(r.dial, time.Minute)
			defer s.close()
			request := func() *session {
				x, err := s.getOrLogIn(t.Context(), credentials{secret: user}, "r")
				if err != nil {
					t.Fatal(err)
				}
				return x
			}
			inFlight := request()
			for range 15 {
				<-time.After(10 * time.Second)
				s.release(request())
			}
			if got := r.dialed.Load(); got != wantLogins || inFlight.caller.hasEnded() {
				t.Errorf("%s logged in %d times, want %d; the first session has ended: %v",
					user, got, wantLogins, inFlight.caller.hasEnded())
			}
			s.release(inFlight)
		})
	}
}

// TestSessionsOfAddresses checks that each address has its own session, which reports that address
// to the router. Addresses beyond the limit share one session, which reports SharedAddress.
func TestSessionsOfAddresses(t *testing.T) {
	var r router
	var dialled []Client
	s := testSessions(func(client Client) (net.Conn, error) {
		dialled = append(dialled, client)
		return r.dial(client)
	}, time.Minute)
	defer s.close()
	var want []Client
	for range 3 {
		for i := range 2 * maxAddressesPerCredentials {
			creds := credentials{authID: "joe", secret: "x", client: Client{Address: fmt.Sprint("203.0.113.", i)}}
			if len(want) < maxAddressesPerCredentials {
				want = append(want, creds.client)
			}
			l, err := s.getOrLogIn(t.Context(), creds, "r")
			if err != nil {
				t.Fatal(err)
			}
			s.release(l)
		}
	}
	want = append(want, Client{Address: SharedAddress})
	if !slices.Equal(dialled, want) {
		t.Errorf("sessions of %v, want %v", dialled, want)
	}
	creds := credentials{authID: "eve", secret: "x", client: Client{Address: "203.0.113.99", Secure: true}}
	l, err := s.getOrLogIn(t.Context(), creds, "r")
	if err != nil || dialled[len(dialled)-1] != creds.client {
		t.Fatalf("after a login with credentials, the dialled clients are %v (error %v), want %v last",
			dialled, err, creds.client)
	}
	s.release(l)
}

// A user with fresh tokens evicts only her own idle sessions, and sessions in use never cause a
// refusal.
func TestFreshTokensEvictTheirOwnSessions(t *testing.T) {
	s := testSessions(new(router).dial, time.Minute)
	defer s.close()
	join := func(token string) *session {
		t.Helper()
		x, err := s.getOrLogIn(t.Context(), credentials{secret: token}, "acme")
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	bob := join("bob.1")
	s.release(bob)
	var held []*session
	for i := range 2 * maxIdleSessions {
		held = append(held, join(fmt.Sprint("eve.", i)))
	}
	for _, x := range held {
		s.release(x)
	}
	<-held[0].caller.done
	if len(s.openSessions) != maxIdleSessions || len(s.sessionsPerCredentials) != maxIdleSessions ||
		held[len(held)-1].caller.hasEnded() {
		t.Errorf("%d sessions are open, for %d credentials", len(s.openSessions), len(s.sessionsPerCredentials))
	}
	if join("bob.1") != bob {
		t.Error("the session of another user was evicted")
	}
}

func TestFailuresAreNotRemembered(t *testing.T) {
	var r router
	s := testSessions(r.dial, time.Minute)
	defer s.close()
	r.refuse.Store(true)
	if _, err := s.getOrLogIn(t.Context(), credentials{}, "r"); err == nil {
		t.Fatal("joined nowhere")
	}
	r.refuse.Store(false)
	l, err := s.getOrLogIn(t.Context(), credentials{}, "r")
	if err != nil {
		t.Fatal(err)
	}
	s.release(l)
	s.close()
	if _, err := s.getOrLogIn(t.Context(), credentials{}, "r"); err == nil {
		t.Error("joined by a bridge that is closed")
	}
}

// Each login method has its own timeout. If the router waits for an authenticator for each method,
// a client that uses the last one still logs in.
func TestLoginTimeoutIsPerMethod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hello = 10 * time.Second
		asked := 0
		dial := func(Client) (net.Conn, error) {
			asked++
			mustOpen, theirs := net.Pipe()
			go func() {
				defer theirs.Close()
				readFull(theirs, make([]byte, 4))
				theirs.Write([]byte{0x7f, 0xf1, 0, 0})
				readFrame(theirs)
				<-time.After(hello / 2) // virtual time, so the test does not wait
				write(theirs, codec.AppendAbort(nil, wamp.JSON, wamp.ErrAuthenticationDenied, "no"))
				readFrame(theirs)
			}()
			return mustOpen, nil
		}
		s := testSessions(dial, hello)
		defer s.close()
		if _, err := s.getOrLogIn(t.Context(), credentials{authID: "joe", secret: "x"}, "r"); !client.HasURI(err,
			wamp.ErrAuthenticationDenied) || asked != len(passwordMethods) {
			t.Errorf("%d methods were tried, then: %v", asked, err)
		}
	})
}
