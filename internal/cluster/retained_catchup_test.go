package cluster_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"kleeblatt/chaos/simnode/simtest"
)

// configWorld has a backend on node a, which has retained "old" on config.1, and a device on node
// b.
type configWorld struct {
	*simtest.TenantWorld
	backend, device *simtest.Tenant
}

func newConfigWorld(t *testing.T) *configWorld {
	w := &configWorld{TenantWorld: simtest.NewTenantWorld(t, nil, "a", "b")}
	w.backend = w.Join(0, "realm1")
	w.device = w.Join(1, "realm1")
	w.retain("old")
	w.Advance(time.Second)
	return w
}

func (w *configWorld) retain(value string) {
	w.backend.Request(`[16,1,{"retain":true},"config.1",[%q]]`, value)
}

var eventPattern = regexp.MustCompile(`(?m)^\[36,\d+,\d+,(\{.*\}),\["(\w+)"\]\]$`)

// expectValues checks the events among the messages. An asterisk marks a retained event.
func (w *configWorld) expectValues(messages, want string) {
	w.T.Helper()
	var values []string
	for _, event := range eventPattern.FindAllStringSubmatch(messages, -1) {
		if strings.Contains(event[1], `"retained":true`) {
			event[2] += "*"
		}
		values = append(values, event[2])
	}
	if got := strings.Join(values, " "); got != want {
		w.T.Errorf("the device gets %q, want %q", got, want)
	}
}

func TestValueRetainedWhileSubscribingArrives(t *testing.T) {
	t.Parallel()

	// Without x_barrier 0, the responses would wait for the held link.
	const exact = `[32,1,{"get_retained":true,"x_barrier":0},"config.1"]`
	const prefix = `[32,1,{"get_retained":true,"match":"prefix","x_barrier":0},"config."]`
	for name, test := range map[string]struct {
		subscribe    string
		handlerCount int
		delay        time.Duration
		want         string
	}{
		"exact":        {exact, 1, 0, "new*"},
		"pattern":      {prefix, 1, 0, "new*"},
		"stalled link": {exact, 1, 20 * time.Second, "new*"},
		"two handlers": {exact, 2, 0, "new"}, // a client gives retained events only to its latest handler
	} {
		t.Run(name, func(t *testing.T) {
			w := newConfigWorld(t)
			w.Hold("a", "b")
			w.retain("new")
			for range test.handlerCount {
				w.expectValues(w.device.Request("%s", test.subscribe), "old*")
			}

			w.Advance(test.delay)
			w.Release("a", "b")
			w.Advance(10 * time.Second)
			w.expectValues(w.device.Take(), test.want)

			w.retain("next")
			w.Advance(time.Minute)
			w.expectValues(w.device.Take(), "next")
		})
	}
}

func TestCatchUpRespectsSubscribersAndFilters(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ subscribeOptions, publishOptions string }{
		"without get_retained": {`{}`, `{"retain":true}`},
		"not eligible":         {`{"get_retained":true,"x_barrier":0}`, `{"retain":true,"eligible_authid":["other"]}`},
	} {
		t.Run(name, func(t *testing.T) {
			w := newConfigWorld(t)
			w.Hold("a", "b")
			w.backend.Request(`[16,1,%s,"config.1",["new"]]`, test.publishOptions)
			w.device.Request(`[32,1,%s,"config.1"]`, test.subscribeOptions)
			w.Release("a", "b")
			w.Advance(time.Minute)
			w.expectValues(w.device.Take(), "")
		})
	}
}

// The next session takes the same slot, and does not request retained events.
func TestCatchUpEndsWithItsSession(t *testing.T) {
	t.Parallel()
	w := newConfigWorld(t)
	w.Hold("a", "b")
	w.retain("new")
	w.device.Request(`[32,1,{"get_retained":true},"config.1"]`)
	w.device.Leave()

	next := w.Join(1, "realm1")
	next.Request(`[32,1,{},"config.1"]`)
	w.Release("a", "b")
	w.Advance(time.Minute)
	w.expectValues(next.Take(), "")
}
