package integration

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// stateWorld has two nodes and a device on node b, whose testament retains "offline" on t.state.
type stateWorld struct {
	*simtest.World
	a, b   *simtest.Node
	device *simtest.Client
}

func newStateWorld(t *testing.T) *stateWorld {
	w := &stateWorld{World: simtest.NewWorld(t, 1, "a", "b")}
	w.a = w.Nodes[0]
	w.b = w.Nodes[1]
	w.Advance(2 * time.Minute)
	w.setState(w.Join(w.a, 0), "initial")
	w.device = w.Join(w.b, 0)
	w.leaveOffline(w.device)
	return w
}

func (w *stateWorld) sendJSON(c *simtest.Client, text string) {
	m, err := codec.FromJSON(nil, simtest.Serializer, []byte(text))
	if err != nil {
		w.T.Fatal(err)
	}
	c.Send(m)
}

func (w *stateWorld) leaveOffline(c *simtest.Client) {
	w.sendJSON(c,
		`[48,1,{},"wamp.session.add_testament",["t.state",["offline"],{}],{"publish_options":{"retain":true}}]`)
}

func (w *stateWorld) setState(c *simtest.Client, state string) {
	w.sendJSON(c, fmt.Sprintf(`[16,2,{"retain":true},"t.state",[%q]]`, state))
}

// expectState checks the retained event that a new subscriber gets on each of the nodes.
func (w *stateWorld) expectState(want string, nodes ...*simtest.Node) {
	w.T.Helper()
	for _, n := range nodes {
		c := w.Join(n, 0)
		w.sendJSON(c, `[32,1,{"get_retained":true},"t.state"]`)
		if got, _ := codec.ToJSON(nil, simtest.Serializer, c.Loop.Last); !strings.Contains(string(got),
			`["`+want+`"]`) {
			w.T.Errorf("a subscriber on %s gets %s, want %s", n.Name(), got, want)
		}
	}
}

func (w *stateWorld) closeDevice(err error) {
	w.device.Loop.Later(func() { w.device.Loop.Handler.Closed(w.device.Conn, err) })
	w.Run()
}

func (w *stateWorld) killB() {
	w.Kill(w.b)
	w.SetMember(w.a, w.b, false)
	w.Run()
}

func (w *stateWorld) partition() { (&callees{w: w.World}).partition() }

func (w *stateWorld) heal() {
	(&callees{w: w.World}).heal()
	w.Advance(5 * time.Second)
}

// However the session ends, its testament replaces what it or another client
// published while it was alive.
func TestTestamentReplacesEarlierEvents(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*stateWorld){
		"closed": func(w *stateWorld) { w.closeDevice(nil) },
		"reset":  func(w *stateWorld) { w.closeDevice(syscall.ECONNRESET) },
		"timed out": func(w *stateWorld) {
			w.Advance(time.Minute)
			w.closeDevice(transport.ErrNoPong)
		},
		"node killed": func(w *stateWorld) {
			w.killB()
			w.Advance(time.Minute)
		},
	} {
		for _, own := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " own=", own), func(t *testing.T) {
				w := newStateWorld(t)
				if own {
					w.setState(w.device, "online")
				} else {
					w.setState(w.Join(w.a, 0), "online")
				}
				w.Advance(5 * time.Second)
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
		w.Skew = map[string]time.Duration{"b": skew}
		w.setState(w.device, "online")
		w.killB()
		w.setState(w.Join(w.a, 0), "back")
		w.Advance(time.Minute)
		w.expectState("back", w.a)
	}
}

// Both sides fire the testament, and node b has not seen the newer event.
func TestLateTestamentInPartition(t *testing.T) {
	t.Parallel()
	w := newStateWorld(t)
	w.setState(w.device, "online")
	w.partition()
	w.setState(w.Join(w.a, 0), "back")
	w.Advance(time.Minute)
	w.closeDevice(nil)
	w.expectState("offline", w.b)
	w.heal()
	w.expectState("back", w.a, w.b)
}

func TestLateTestamentOfTimedOutSession(t *testing.T) {
	t.Parallel()
	for _, err := range []error{transport.ErrNoPong, syscall.ETIMEDOUT} {
		w := newStateWorld(t)
		w.Advance(5 * time.Minute)
		w.setState(w.Join(w.a, 0), "back")
		w.Advance(55 * time.Second)
		w.closeDevice(err)
		w.expectState("back", w.a, w.b)
	}
}

// The old connection closes normally, but only after the client has reconnected.
func TestLateCloseAfterReconnect(t *testing.T) {
	t.Parallel()
	for node := range 2 {
		w := newStateWorld(t)
		next := w.Join(w.Nodes[node], 0)
		w.setState(next, "back")
		w.leaveOffline(next)
		w.Advance(time.Second)
		w.closeDevice(nil)
		w.expectState("back", w.a, w.b)
		w.device = next
		w.closeDevice(nil)
		w.expectState("offline", w.a, w.b)
	}
}

// The only node left to fire the testament joined after the session's node had died.
func TestInheritedTestament(t *testing.T) {
	t.Parallel()
	for _, want := range []string{"offline", "back"} {
		w := newStateWorld(t)
		w.killB()
		if want == "back" {
			w.setState(w.Join(w.a, 0), want)
		}
		c := w.Start("c", 1)
		w.SetMember(w.a, c, true)
		w.SetMember(c, w.a, true)
		w.Advance(5 * time.Second)
		w.Kill(w.a)
		w.SetMember(c, w.a, false)
		w.Advance(10 * time.Minute)
		w.expectState(want, c)
	}
}

// It must not keep retrying either.
func TestLeavingNodeAdoptsNoRetainedEvents(t *testing.T) {
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	_, p := codec.AppendPayload(nil, simtest.Serializer, []any{"kept"}, nil)
	w.Join(b, 0).Send(codec.AppendPublish(nil, simtest.Serializer, 1,
		&codec.PublishOptions{Retain: true, Acknowledge: true}, "t.kept", p))
	w.Advance(time.Second)
	if n := a.Cluster().Retention().Stats().Events; n != 1 {
		t.Fatalf("a knows %d retained events", n)
	}
	a.SetLeaving()
	w.Isolated["b"] = true
	w.Advance(2 * time.Second)
	w.SetMember(a, b, false)
	w.Advance(10 * time.Minute) // fails if a loop never becomes idle
	if own := a.Cluster().Retention().Stats().Adopted; own != 0 {
		t.Errorf("a took over %d events", own)
	}
}
