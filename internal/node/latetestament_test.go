package node

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/codec"
	"kleeblatt/transport"
)

// stateWorld has two nodes and a device on node b, whose testament retains "offline" on t.state.
type stateWorld struct {
	*testWorld
	a, b   *Node
	device *fakeClient
}

func newStateWorld(t *testing.T) *stateWorld {
	w := &stateWorld{testWorld: newWorld(t, 1, "a", "b")}
	w.a, w.b = w.nodes[0], w.nodes[1]
	w.advance(2 * time.Minute)
	w.setState(w.join(w.a, 0), "initial")
	w.device = w.join(w.b, 0)
	w.leaveOffline(w.device)
	return w
}

func (w *stateWorld) sendJSON(c *fakeClient, text string) {
	m, err := codec.FromJSON(nil, ser, []byte(text))
	if err != nil {
		w.t.Fatal(err)
	}
	c.send(m)
}

func (w *stateWorld) leaveOffline(c *fakeClient) {
	w.sendJSON(c, `[48,1,{},"wamp.session.add_testament",["t.state",["offline"],{}],{"publish_options":{"retain":true}}]`)
}

func (w *stateWorld) setState(c *fakeClient, state string) {
	w.sendJSON(c, fmt.Sprintf(`[16,2,{"retain":true},"t.state",[%q]]`, state))
}

// expectState checks the retained event that a new subscriber gets on each of the nodes.
func (w *stateWorld) expectState(want string, nodes ...*Node) {
	w.t.Helper()
	for _, n := range nodes {
		c := w.join(n, 0)
		w.sendJSON(c, `[32,1,{"get_retained":true},"t.state"]`)
		if got, _ := codec.ToJSON(nil, ser, c.l.last); !strings.Contains(string(got), `["`+want+`"]`) {
			w.t.Errorf("a subscriber on %s gets %s, want %s", n.name, got, want)
		}
	}
}

func (w *stateWorld) closeDevice(err error) {
	w.device.l.later(func() { w.device.l.h.Closed(w.device.c, err) })
	w.run()
}

func (w *stateWorld) killB() {
	w.kill(w.b)
	w.member(w.a, w.b, false)
	w.run()
}

func (w *stateWorld) partition() { (&callees{w: w.testWorld}).cut() }

func (w *stateWorld) heal() {
	(&callees{w: w.testWorld}).heal()
	w.advance(5 * time.Second)
}

// TestTestamentReplacesEarlierEvents: however the session ends, its testament replaces what it or another client
// published while it was alive.
func TestTestamentReplacesEarlierEvents(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*stateWorld){
		"closed":      func(w *stateWorld) { w.closeDevice(nil) },
		"reset":       func(w *stateWorld) { w.closeDevice(syscall.ECONNRESET) },
		"timed out":   func(w *stateWorld) { w.advance(time.Minute); w.closeDevice(transport.ErrNoPong) },
		"node killed": func(w *stateWorld) { w.killB(); w.advance(time.Minute) },
	} {
		for _, own := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " own=", own), func(t *testing.T) {
				w := newStateWorld(t)
				if own {
					w.setState(w.device, "online")
				} else {
					w.setState(w.join(w.a, 0), "online")
				}
				w.advance(5 * time.Second)
				end(w)
				w.expectState("offline", w.a)
			})
		}
	}
}

func TestLateTestamentOfLostNode(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{0, time.Minute} {
		w := newStateWorld(t)
		w.skew = map[string]time.Duration{"b": skew}
		w.setState(w.device, "online")
		w.killB()
		w.setState(w.join(w.a, 0), "back")
		w.advance(time.Minute)
		w.expectState("back", w.a)
	}
}

// TestLateTestamentInPartition: both sides fire the testament, and node b has not seen the newer event.
func TestLateTestamentInPartition(t *testing.T) {
	t.Parallel()
	w := newStateWorld(t)
	w.setState(w.device, "online")
	w.partition()
	w.setState(w.join(w.a, 0), "back")
	w.advance(time.Minute)
	w.closeDevice(nil)
	w.expectState("offline", w.b)
	w.heal()
	w.expectState("back", w.a, w.b)
}

func TestLateTestamentOfTimedOutSession(t *testing.T) {
	t.Parallel()
	for _, err := range []error{transport.ErrNoPong, syscall.ETIMEDOUT} {
		w := newStateWorld(t)
		w.advance(5 * time.Minute)
		w.setState(w.join(w.a, 0), "back")
		w.advance(55 * time.Second)
		w.closeDevice(err)
		w.expectState("back", w.a, w.b)
	}
}

// TestLateCloseAfterReconnect: the old connection closes normally, but only after the client has reconnected.
func TestLateCloseAfterReconnect(t *testing.T) {
	t.Parallel()
	for node := range 2 {
		w := newStateWorld(t)
		next := w.join(w.nodes[node], 0)
		w.setState(next, "back")
		w.leaveOffline(next)
		w.advance(time.Second)
		w.closeDevice(nil)
		w.expectState("back", w.a, w.b)
		w.device = next
		w.closeDevice(nil)
		w.expectState("offline", w.a, w.b)
	}
}

// TestInheritedTestament: the only node left to fire the testament joined after the session's node had died.
func TestInheritedTestament(t *testing.T) {
	t.Parallel()
	for _, want := range []string{"offline", "back"} {
		w := newStateWorld(t)
		w.killB()
		if want == "back" {
			w.setState(w.join(w.a, 0), want)
		}
		c := w.start("c", 1)
		w.member(w.a, c, true)
		w.member(c, w.a, true)
		w.advance(5 * time.Second)
		w.kill(w.a)
		w.member(c, w.a, false)
		w.advance(10 * time.Minute)
		w.expectState(want, c)
	}
}
