package bridge

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
)

// router welcomes everybody on pipes, and counts.
type router struct {
	dialed atomic.Int64
	refuse atomic.Bool
}

func (r *router) dial(Client) (net.Conn, error) {
	if r.refuse.Load() {
		return nil, errors.New("nobody is at home")
	}
	n := r.dialed.Add(1)
	mine, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		hello := make([]byte, 4)
		if _, err := readFull(theirs, hello); err != nil {
			return
		}
		theirs.Write([]byte{0x7f, 0xf1, 0, 0})
		if readFrame(theirs) != nil {
			return
		}
		write(theirs, codec.AppendWelcome(nil, wamp.JSON, uint64(n), &codec.WelcomeDetails{Realm: "r"}))
		for readFrame(theirs) == nil { // GOODBYE, or the end
			write(theirs, codec.AppendGoodbye(nil, wamp.JSON, wamp.CloseGoodbyeAndOut, ""))
		}
	}()
	return mine, nil
}

func readFull(c net.Conn, b []byte) (int, error) {
	for n := 0; n < len(b); {
		k, err := c.Read(b[n:])
		if n += k; err != nil {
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

func TestSessionsAreUsedAgain(t *testing.T) {
	var r router
	var s sessions
	s.init(r.dial, time.Minute)
	defer s.close()
	join := func(who credentials, realm string) *client.Client {
		t.Helper()
		l, err := s.join(t.Context(), who, realm)
		if err != nil {
			t.Fatal(err)
		}
		l.release()
		return l.client
	}
	a := join(credentials{}, "r")
	if join(credentials{}, "r") != a || r.dialed.Load() != 1 {
		t.Error("the second request of an anonymous client has a session of its own")
	}
	if join(credentials{}, "other") == a || join(credentials{authID: "joe", secret: "x"}, "r") == a || join(credentials{authID: "joe", secret: "y"}, "r") == join(credentials{authID: "joe", secret: "x"}, "r") {
		t.Error("other credentials got the same session")
	}
	a.Close()
	if b := join(credentials{}, "r"); b == a {
		t.Error("a session that has ended is used again")
	}
}

// TestSessionsOfAddresses: each address has its own session, and is told as it is; very many share one, of
// which none is told.
func TestSessionsOfAddresses(t *testing.T) {
	var r router
	var s sessions
	var dialled []Client
	s.init(func(client Client) (net.Conn, error) {
		dialled = append(dialled, client)
		return r.dial(client)
	}, time.Minute)
	defer s.close()
	var want []Client
	for range 3 {
		for i := range 2 * addressesMax {
			who := credentials{authID: "joe", secret: "x", from: Client{Address: fmt.Sprint("203.0.113.", i)}}
			if len(want) < addressesMax {
				want = append(want, who.from)
			}
			l, err := s.join(t.Context(), who, "r")
			if err != nil {
				t.Fatal(err)
			}
			l.release()
		}
	}
	if want = append(want, Several); !slices.Equal(dialled, want) {
		t.Errorf("sessions of %v, want %v", dialled, want)
	}
	who := credentials{authID: "eve", secret: "x", from: Client{Address: "203.0.113.99", Secure: true}}
	l, err := s.join(t.Context(), who, "r")
	if err != nil || dialled[len(dialled)-1] != who.from {
		t.Fatal(dialled, err)
	}
	l.release()
}

func TestSessionsAreBounded(t *testing.T) {
	var r router
	var s sessions
	s.init(r.dial, time.Minute)
	defer s.close()
	var held []*lease
	for i := range sessionsMax {
		l, err := s.join(t.Context(), credentials{authID: fmt.Sprint(i), secret: "x"}, "r")
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, l)
	}
	if _, err := s.join(t.Context(), credentials{authID: "more", secret: "x"}, "r"); !errors.Is(err, errFull) {
		t.Errorf("one more than the bound: %v", err)
	}
	held[3].release()
	held[7].release()
	l, err := s.join(t.Context(), credentials{authID: "more", secret: "x"}, "r")
	if err != nil {
		t.Fatal(err)
	}
	l.release()
	if <-held[3].client.Done(); len(s.open) != sessionsMax {
		t.Errorf("%d sessions are open", len(s.open))
	}
	select {
	case <-held[7].client.Done():
		t.Error("not the one that was idle for longest made room")
	default:
	}
}

func TestFailuresAreNotRemembered(t *testing.T) {
	var r router
	var s sessions
	s.init(r.dial, time.Minute)
	defer s.close()
	r.refuse.Store(true)
	if _, err := s.join(t.Context(), credentials{}, "r"); err == nil {
		t.Fatal("joined nowhere")
	}
	r.refuse.Store(false)
	l, err := s.join(t.Context(), credentials{}, "r")
	if err != nil {
		t.Fatal(err)
	}
	l.release()
	s.close()
	if _, err := s.join(t.Context(), credentials{}, "r"); err == nil {
		t.Error("joined by a bridge that is closed")
	}
}

// Each method has its time to let a client in: where the router waits for an authenticator by each of them,
// who comes by the last one is still heard.
func TestEachMethodHasItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hello = 10 * time.Second
		asked := 0
		dial := func(Client) (net.Conn, error) {
			asked++
			mine, theirs := net.Pipe()
			go func() {
				defer theirs.Close()
				readFull(theirs, make([]byte, 4))
				theirs.Write([]byte{0x7f, 0xf1, 0, 0})
				readFrame(theirs)
				<-time.After(hello / 2) // of the bubble: nobody waits
				write(theirs, codec.AppendAbort(nil, wamp.JSON, wamp.ErrAuthenticationDenied, "no"))
				readFrame(theirs)
			}()
			return mine, nil
		}
		var s sessions
		s.init(dial, hello)
		defer s.close()
		if _, err := s.join(t.Context(), credentials{authID: "joe", secret: "x"}, "r"); !client.HasURI(err, wamp.ErrAuthenticationDenied) || asked != len(methods) {
			t.Errorf("%d methods were tried, then: %v", asked, err)
		}
	})
}
