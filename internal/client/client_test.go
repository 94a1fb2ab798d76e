package client

import (
	"context"
	"errors"
	"testing"

	"kleeblatt/internal/wamp"
)

func TestDialAbort(t *testing.T) {
	f := newFake(t)
	tale(t, func() {
		l := f.accept()
		l.expect(`[1,"nowhere",`)
		l.sendf(`[3,{"message":"no"},"wamp.error.no_such_realm"]`)
	})
	// Wait does not make the client wait for a realm that does not exist.
	_, err := Dial(patient(t), Config{URLs: []string{f.url}, Realm: "nowhere", WaitForRouter: true})
	if !HasURI(err, wamp.ErrNoSuchRealm) {
		t.Error(err)
	}
}

func TestDialChallenge(t *testing.T) {
	f := newFake(t)
	tale(t, func() {
		l := f.accept()
		l.receive()
		l.sendf(`[4,"ticket",{}]`)
		l.expect(`[3,`)
	})
	if _, err := Dial(patient(t), Config{URLs: []string{f.url}}); !HasURI(err, wamp.ErrNoMatchingAuthMethod) {
		t.Error(err)
	}
}

func TestDialEndsWithContext(t *testing.T) {
	f := newFake(t) // accepts nothing
	ctx, cancel := context.WithCancel(patient(t))
	dialed := make(chan error)
	go func() {
		_, err := Dial(ctx, Config{URLs: []string{f.url}, WaitForRouter: true})
		dialed <- err
	}()
	conn, err := f.ln.Accept() // it hangs in its handshake now
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	cancel()
	if err := <-dialed; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestDialWithoutRouter(t *testing.T) {
	if _, err := Dial(patient(t),
		Config{URLs: []string{"unix:///nonexistent/socket", "unix:///nonexistent/other"}}); err == nil {
		t.Error("Dial succeeded without a router")
	}
	if _, err := Dial(patient(t), Config{}); err == nil {
		t.Error("connected to nothing")
	}
}

func TestNextURL(t *testing.T) {
	f := newFake(t)
	tale(t, func() { f.welcome().bye() })
	c, _ := dial(t, Config{URLs: []string{"unix:///nonexistent/socket"}}, f)
	if c.URL() != f.url || c.SessionID() != 7 {
		t.Errorf("the client joined at %s as session %d, want the reachable URL %s and session 7",
			c.URL(), c.SessionID(), f.url)
	}
}

func TestClose(t *testing.T) {
	f := newFake(t)
	tale(t, func() {
		l := f.welcome()
		l.expect(`[6,{},"wamp.close.close_realm"]`)
		l.sendf(`[6,{},"wamp.close.goodbye_and_out"]`)
	})
	c, notices := dial(t, Config{}, f)
	c.Close()
	c.Close()
	if _, err := c.Publish(patient(t), "a.b", Payload{}, nil); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	if n := <-notices; n.Kind != Connected || len(notices) != 0 {
		t.Errorf("%+v and %d more", n, len(notices))
	}
}

// wished acts as the router for a client that subscribes to a… and registers p.
func (f *fake) wished(subscription int) *line {
	f.t.Helper()
	l := f.welcome()
	l.expect(`[32,1,{"match":"prefix"},"a"]`)
	l.sendf(`[33,1,%d]`, subscription)
	l.expect(`[64,2,{"invoke":"roundrobin"},"p"]`)
	l.sendf(`[65,2,12]`)
	return l
}

// TestReconnect ends the session in four ways. Each time, the client must restore its subscription
// and registration at the next URL.
func TestReconnect(t *testing.T) {
	fakes := []*fake{newFake(t), newFake(t)}
	lines := make(chan *line, 1)
	go func() { lines <- fakes[0].wished(10) }()
	c, notices := dial(t, Config{}, fakes...)
	events := make(chan Event, 1)
	if _, err := c.Subscribe(patient(t), "a", wamp.Prefix, func(e Event) { events <- e }); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Register(patient(t), "p", &RegisterOptions{Invoke: wamp.RoundRobin}, nil); err != nil {
		t.Fatal(err)
	}
	l := <-lines
	until(t, notices, Registered)
	for i, end := range []func(){
		func() { l.Close() },
		func() {
			l.sendf(`[6,{},"wamp.close.system_shutdown"]`)
			l.expect(`[6,{},"wamp.close.goodbye_and_out"]`)
		},
		func() { l.sendf(`[3,{},"wamp.error.protocol_violation"]`) },
		func() {
			l.sendf(`{]`)
			l.expect(`[3,`)
		},
	} {
		next := fakes[(i+1)%2]
		go func() { lines <- next.wished(20 + i) }()
		end()
		l = <-lines
		until(t, notices, Lost)
		if n := until(t, notices, Registered); n.URL != next.url || n.Name != "p" {
			t.Errorf("after the reconnect, the notice is %+v, want p registered at %s", n, next.url)
		}
		l.sendf(`[36,%d,5,{"topic":"a.x"},[1]]`, 20+i)
		if e := <-events; e.Topic != "a.x" || e.Publication != 5 || jsonOf(t, e.Payload) != "[1]{}" {
			t.Errorf("after the reconnect, the event is %+v, want publication 5 on a.x with [1]", e)
		}
	}
	l.Close()
	fakes[0].ln.Close()
	fakes[1].ln.Close()
}

// TestOnce checks that a client without reconnects ends with its session.
func TestOnce(t *testing.T) {
	f := newFake(t)
	tale(t, func() { f.welcome().Close() })
	c, _ := dial(t, Config{NoReconnect: true}, f)
	<-c.Done()
	if _, err := c.Publish(patient(t), "a", Payload{}, nil); err == nil {
		t.Error("published without a session")
	}
}

// TestRefusedRegistrationIsRetried checks that the client retries a registration that the cluster
// still holds for the old session, and notifies the application only if the refusal persists. It
// reports any other refusal at once.
func TestRefusedRegistrationIsRetried(t *testing.T) {
	for name, scenario := range map[string]struct {
		uri                string
		refusals, notified int
	}{
		"for a moment":   {wamp.ErrProcedureAlreadyExists, 2, 0},
		"for long":       {wamp.ErrProcedureAlreadyExists, maxUnreportedRefusals + 1, 1},
		"another reason": {wamp.ErrNotAuthorized, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFake(t)
			tale(t, func() {
				l := f.welcome()
				l.expect(`[64,1,`)
				l.sendf(`[65,1,3]`)
				l.Close()
				l = f.welcome()
				for i := range scenario.refusals {
					l.expect(`[64,`)
					l.sendf(`[8,64,%d,{},%q]`, i+1, scenario.uri)
				}
				l.expect(`[64,`)
				l.sendf(`[65,%d,3]`, scenario.refusals+1)
				l.bye()
			})
			c, notices := dial(t, Config{}, f)
			if _, err := c.Register(patient(t), "p", nil, nil); err != nil {
				t.Fatal(err)
			}
			until(t, notices, Lost)
			notified := 0
			for ctx, granted := patient(t), false; !granted; {
				select {
				case n := <-notices:
					granted = n.Kind == Registered
					if n.Kind == Refused && HasURI(n.Err, scenario.uri) {
						notified++
					}
				case <-ctx.Done():
					t.Fatal("the procedure is not registered again")
				}
			}
			if notified != scenario.notified {
				t.Errorf("%d notices of %d refusals, want %d", notified, scenario.refusals, scenario.notified)
			}
		})
	}
}

// TestRevoked checks that the client does not restore a grant that the router has revoked.
func TestRevoked(t *testing.T) {
	f := newFake(t)
	checked := make(chan struct{})
	tale(t, func() {
		l := f.welcome()
		l.expect(`[64,1,`)
		l.sendf(`[65,1,3]`)
		l.expect(`[32,2,`)
		l.sendf(`[33,2,4]`)
		l.sendf(`[67,0,{"registration":3,"reason":"wamp.error.conflict"}]`)
		l.sendf(`[35,0,{"subscription":4,"reason":"x.y"}]`)
		l.Close()
		l = f.welcome()
		l.quiet()
		close(checked)
		l.bye()
	})
	c, notices := dial(t, Config{}, f)
	if _, err := c.Register(patient(t), "p", nil, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Subscribe(patient(t), "t", wamp.Exact, func(Event) {}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"p", "t"} {
		if n := until(t, notices, Revoked); n.Name != name || !errors.Is(n.Err, ErrRevoked) {
			t.Errorf("got the notice %+v, want the revocation of %s", n, name)
		}
	}
	<-checked
}
