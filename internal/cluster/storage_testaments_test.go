package cluster_test

import (
	"testing"
	"time"

	"kleeblatt/chaos/simnode/simtest"
	"kleeblatt/internal/store/durable"
)

const (
	addOffline      = `[48,1,{},"wamp.session.add_testament",["t.device",["offline"],{}],{"publish_options":{"retain":true}}]`
	flushTestaments = `[48,3,{},"wamp.session.flush_testaments"]`
)

// announceDevice follows the manual's recipe, and waits until the disks have the result.
func (w *durableWorld) announceDevice(node string) *simtest.Tenant {
	c := w.Join(w.running[node], "realm1")
	c.Must("[50,", addOffline)
	c.Must("[17,", `[16,2,{"acknowledge":true,"retain":true},"t.device",["online"]]`)
	w.Advance(3 * time.Second)
	return c
}

func TestDeviceStatusAfterCrashOfTheOnlyNode(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a")
	w.announceDevice("a")

	w.crash()
	w.boot("a")
	w.crash() // before the first commit
	w.boot("a")
	w.expect("offline")

	w.Advance(3 * time.Second)
	for _, r := range w.disks["a"].Records() {
		if durable.IsTestament(r.Key) {
			t.Error("the store still has the testament after it was retained")
		}
	}

	w.announceDevice("a")
	w.Advance(time.Minute)
	w.expect("online")
}

func TestDeviceStatusAfterCrashes(t *testing.T) {
	t.Parallel()
	for name, scenario := range map[string]func(w *durableWorld, device *simtest.Tenant) (want string){
		"all nodes return": func(w *durableWorld, _ *simtest.Tenant) string {
			w.crash()
			w.boot("a", "b")
			return "offline"
		},
		"its node never returns": func(w *durableWorld, _ *simtest.Tenant) string {
			w.crash()
			w.start("a")
			return "offline"
		},
		"its node loses its disk": func(w *durableWorld, _ *simtest.Tenant) string {
			w.crash()
			delete(w.disks, "b")
			w.start("b", "a")
			return "offline"
		},
		"the store is rewritten": func(w *durableWorld, _ *simtest.Tenant) string {
			w.disks["b"].Damaged = true
			w.retain("b", "other", "x")
			w.Advance(3 * time.Second)
			w.crash()
			w.start("b")
			return "offline"
		},
		"it returns before its node": func(w *durableWorld, _ *simtest.Tenant) string {
			w.crash()
			w.start("a")
			w.announceDevice("a")
			w.start("b")
			return "online"
		},
		"only another node crashes": func(w *durableWorld, _ *simtest.Tenant) string {
			w.crash("a")
			w.start("a")
			return "online"
		},
		"it has flushed its testament": func(w *durableWorld, device *simtest.Tenant) string {
			device.Must("[50,", flushTestaments)
			w.Advance(3 * time.Second)
			w.crash()
			w.start("a", "b")
			return "online"
		},
		"it flushes while another node is down": func(w *durableWorld, device *simtest.Tenant) string {
			w.crash("a")
			device.Must("[50,", flushTestaments)
			w.start("a")
			return "online"
		},
		"it has moved, which an old disk does not know": func(w *durableWorld, device *simtest.Tenant) string {
			old := w.disks["b"].Clone()
			w.Join(w.running["a"], "realm1").Must("[50,", addOffline)
			device.Must("[50,", flushTestaments)
			w.stop("b")
			w.disks["b"] = old
			w.start("b")
			return "online"
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDurableWorld(t, "a", "b")
			want := scenario(w, w.announceDevice("b"))

			w.Advance(time.Minute)
			w.expect(want)
		})
	}
}
