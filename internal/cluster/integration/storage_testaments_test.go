package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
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

// fallAsleep withdraws the device's testament, and retains a last status.
func (w *durableWorld) fallAsleep(device *simtest.Tenant, options string) {
	device.Must("[50,", flushTestaments)
	device.Must("[17,", `[16,4,{"acknowledge":true,"retain":true%s},"t.device",["asleep"]]`, options)
	device.Leave()
	w.Advance(3 * time.Second)
}

// In each scenario, node c has been stopped with the testament of a device of node a on its disk.
func TestOldDiskDoesNotBringBackATestament(t *testing.T) {
	t.Parallel()
	for name, scenario := range map[string]func(w *durableWorld, device *simtest.Tenant) (want string){
		"the device's node has restarted": func(w *durableWorld, device *simtest.Tenant) string {
			w.fallAsleep(device, "")
			w.stop("a")
			w.start("a", "c")
			return "asleep"
		},
		"all nodes start together": func(w *durableWorld, device *simtest.Tenant) string {
			w.fallAsleep(device, "")
			w.stop("a", "b")
			w.boot("c", "b", "a")
			return "asleep"
		},
		"the old disk starts first": func(w *durableWorld, device *simtest.Tenant) string {
			w.fallAsleep(device, "")
			w.stop("a", "b")
			w.start("c")
			w.Advance(time.Minute)
			w.start("b", "a")
			return "asleep"
		},
		"it restarts while it waits for the device's node": func(w *durableWorld, device *simtest.Tenant) string {
			w.fallAsleep(device, "")
			w.stop("a")
			w.start("c")
			w.crash("c")
			w.start("c")
			return "asleep"
		},
		"the last status has another filter": func(w *durableWorld, device *simtest.Tenant) string {
			w.fallAsleep(device, `,"exclude_authid":["x"]`)
			w.stop("a")
			w.start("a", "c")
			return "asleep"
		},
		"the last status has expired": func(w *durableWorld, device *simtest.Tenant) string {
			w.fallAsleep(device, `,"x_retain_for":1000`)
			w.stop("a")
			w.start("a", "c")
			return ""
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDurableWorld(t, "a", "b", "c")
			device := w.announceDevice("a")
			w.stop("c")
			want := scenario(w, device)

			w.Advance(time.Minute)
			w.expect(want)
		})
	}
}

func TestLoadedTestamentIsDroppedAfterRetainFor(t *testing.T) {
	t.Parallel()
	for name, comeBack := range map[string]func(w *durableWorld){
		"its own node": func(w *durableWorld) { w.start("a") },
		"another node": func(w *durableWorld) { w.start("b") },
		"another node, twice": func(w *durableWorld) {
			w.start("b")
			w.crash()
			w.start("b")
		},
		"with a longer retain_for": func(w *durableWorld) {
			w.change = func(c *simnode.Config) { c.RetainFor = 100 * time.Hour }
			w.start("a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDurableWorld(t, "a", "b")
			w.announceDevice("a")
			w.crash()
			w.Advance(25 * time.Hour)

			comeBack(w)
			w.Advance(time.Minute)
			w.expect("")
		})
	}
}

// The tombstone of the event that was stored with a testament is no news from a peer.
func TestLoadedTestamentOutlivesItsExpiredStatus(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b")
	device := w.announceDevice("b")
	device.Must("[17,", `[16,4,{"acknowledge":true,"x_retain_for":10000},"t.device",["online"]]`)
	w.Advance(3 * time.Second)

	w.crash()
	w.start("a")
	w.Advance(time.Minute)
	w.expect("offline")
}
