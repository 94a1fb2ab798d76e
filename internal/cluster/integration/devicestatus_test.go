package integration

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

// statusView subscribes to t.state. Like the shipped clients, it discards a publication id that it
// has had.
type statusView struct {
	*simtest.Client
	ids    []uint64
	values []string
}

// openDashboards returns a subscriber on each node.
func (w *stateWorld) openDashboards() (views []*statusView) {
	for _, n := range w.Nodes {
		v := &statusView{Client: w.Join(n, 0)}
		v.OnEvent(func(m *codec.Message) {
			args, _ := codec.ReadPayload(simtest.Serializer, m.Payload)
			if !slices.Contains(v.ids, m.ID) {
				v.ids = append(v.ids, m.ID)
				v.values = append(v.values, args[0].(string))
			}
		})
		w.sendJSON(v.Client, `[32,1,{},"t.state"]`)
		views = append(views, v)
	}
	w.Advance(time.Second)
	w.setState(w.device, "online")
	w.Advance(time.Second)
	return views
}

func (w *stateWorld) reconnect(n *simtest.Node) *simtest.Client {
	c := w.Join(n, 0)
	w.leaveOffline(c)
	w.setState(c, "back")
	return c
}

func (w *stateWorld) expectViews(want string, views ...*statusView) {
	w.T.Helper()
	w.Advance(time.Second)
	for _, v := range views {
		if got := strings.Join(v.values, " "); !strings.HasSuffix("^"+got, want) {
			w.T.Errorf("the dashboard on %s has %q, want %q", v.Loop.Node.Name(), got, want)
		}
	}
}

func TestOutdatedTestamentIsNotPublished(t *testing.T) {
	t.Parallel()
	for node := range 2 {
		for _, err := range []error{nil, transport.ErrNoPong} {
			w := newStateWorld(t)
			views := w.openDashboards()
			next := w.reconnect(w.Nodes[node])
			w.Advance(time.Second)
			w.closeDevice(err)
			w.expectViews("^online back", views...)
			w.device = next
			w.closeDevice(err)
			w.Advance(time.Minute)
			w.expectViews("^online back offline", views...)
		}
	}
}

func TestOutdatedTestamentOfCrashedNodeIsNotPublished(t *testing.T) {
	t.Parallel()
	w := newStateWorld(t)
	views := w.openDashboards()
	w.killB()
	w.reconnect(w.a)
	w.Advance(time.Minute)
	w.expectViews("^online back", views[0])
}

// Neither node knows of the other's event when it publishes its own.
func TestDashboardsConvergeAfterPartition(t *testing.T) {
	t.Parallel()
	for name, split := range map[string]func(w *stateWorld) (want string){
		"short": func(w *stateWorld) string {
			w.reconnect(w.a)
			w.closeDevice(nil)
			return "back"
		},
		"device moved": func(w *stateWorld) string {
			w.Advance(2 * time.Minute)
			w.reconnect(w.a)
			w.closeDevice(nil)
			return "back"
		},
		"device stayed": func(w *stateWorld) string {
			w.Advance(2 * time.Minute)
			return "online"
		},
		"device gone": func(w *stateWorld) string {
			w.closeDevice(nil)
			w.Advance(2 * time.Minute)
			return "offline"
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newStateWorld(t)
			views := w.openDashboards()
			w.partition()
			want := split(w)
			w.heal()
			w.expectViews(want, views...)
			if want == "online" {
				w.closeDevice(nil)
				want = "offline"
				w.expectViews(want, views...)
			}
			w.expectState(want, w.a, w.b)
		})
	}
}

// A peer of release 0.3 publishes a testament that it does not retain.
func TestOutdatedTestamentOfOlderPeerIsCorrected(t *testing.T) {
	t.Parallel()
	w := newStateWorld(t)
	views := w.openDashboards()
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{"offline"}, nil)
	w.a.Post(0, worker.Input{Kind: worker.InFrame, Node: 1, Bytes: wire.AppendFrame(nil, &wire.Frame{
		Kind: wire.PublishTestament, Flags: wire.FlagRetain, Realm: []byte("realm1"), URI: []byte("t.state"), ID: 7,
		Serializer: wamp.MsgPack, Payload: p,
	})})
	w.a.Loops[0].Wake()
	w.Advance(time.Minute)
	w.expectViews("^online offline online", views[0])
}

// A replay has no order among nodes, so one of the two directions delivers the testament last.
func TestKeptSubscriptionEndsOnTheRetainedValue(t *testing.T) {
	t.Parallel()
	for node := range 2 {
		w := newStateWorld(t)
		w.closeDevice(nil)
		w.device = w.reconnect(w.Nodes[node])
		var position, last string
		var subscription uint64
		resume := func() *simtest.Client {
			c := w.Join(w.a, 0)
			c.OnEvent(func(m *codec.Message) {
				args, _ := codec.ReadPayload(simtest.Serializer, m.Payload)
				if m.Request == subscription {
					last = args[0].(string)
				} else {
					position = args[0].(string)
				}
			})
			w.sendJSON(c, `[32,1,{},"kleeblatt.session.on_position"]`)
			w.sendJSON(c, `[32,2,{},"t.state"]`)
			subscription = c.LastMessage().ID
			from := "null"
			if position != "" {
				from = strconv.Quote(position)
			}
			w.sendJSON(c, fmt.Sprintf(`[48,3,{},"kleeblatt.session.resume",[%s,[],[%d]]]`, from, subscription))
			w.Advance(3 * time.Second)
			return c
		}
		resume().Disconnect()
		w.closeDevice(nil)
		w.Advance(time.Second)
		w.reconnect(w.Nodes[1-node])
		w.Advance(2 * time.Second)
		resume()
		if last != "back" {
			t.Errorf("the device left node %d, and the dashboard ends on %q", node, last)
		}
	}
}
