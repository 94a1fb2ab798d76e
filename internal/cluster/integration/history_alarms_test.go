package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster/pertopic"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
)

// watch advances the clock by d and evaluates the alarms of all nodes every second. It returns the
// subject of each newly raised alarm whose name is alarm.
func (w *durableWorld) watch(d time.Duration, alarm string) (began []string) {
	for range d / time.Second {
		w.Advance(time.Second)
		for _, name := range w.names() {
			raised, _ := w.alarms[name].Update(w.node(name).SampleWithWorkers().Facts())
			for _, a := range raised {
				if a.Name == alarm {
					began = append(began, name+": "+a.About)
				}
			}
		}
	}
	return began
}

func TestAbsentNodeRaisesAnAlarmUntilItIsForgotten(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c")
	w.fill("a")
	for _, end := range []func(...string){w.stop, w.crash} {
		end("c")
		began := w.watch(7*time.Second, "history_incomplete")
		w.boot("c")
		began = append(began, w.watch(20*time.Second, "history_incomplete")...)
		if began != nil {
			t.Errorf("a restart raises %q", began)
		}
	}

	w.crash()
	w.boot("a", "b")
	if began := w.watch(15*time.Second, "history_incomplete"); !slices.Equal(began, []string{"a: c", "b: c"}) {
		t.Errorf("without c, the alarms are %q", began)
	}
	response := route.Response{Err: "no response"}
	w.node("a").Later(0, func() {
		w.node("a").Meta().Call(&route.Query{Kind: route.QueryForgetNode, Name: "c"}, func(r route.Response) {
			response = r
		})
	})
	w.watch(2*time.Second, "")
	for _, name := range w.names() {
		if alarms := w.alarms[name].Alarms(); response.Err != "" || len(alarms) > 0 {
			t.Errorf("forget returns %q, and %s has the alarms %+v", response.Err, name, alarms)
		}
	}
}

func TestLimitsOfHistoriesRaiseTheirAlarms(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for label, exceed := range map[string]func(*durableWorld){
		"limits.history_bytes": func(w *durableWorld) {
			for i := range 8 {
				w.publish("a", "realm1", "", fmt.Sprint("room.", i), strings.Repeat("x", 20<<10))
			}
		},
		"event in a history": func(w *durableWorld) {
			w.publish("a", "realm1", "", "room.large", strings.Repeat("x", 300<<10))
		},
		"history reads": func(w *durableWorld) {
			for i := range 100_000 {
				w.node("a").Cluster().ReadTopicHistory("realm1", fmt.Sprint("room.", i), "", func(pertopic.Result) {})
			}
		},
		"cleared histories": func(w *durableWorld) {
			for i := range 100 {
				w.clearHistory("a", fmt.Sprint("room.", i))
			}
		},
	} {
		w := newDurableWorld(t)
		w.change = func(c *simnode.Config) {
			c.Config = func(c *config.Config) { c.Limits.HistoryBytes = 128 << 10 }
		}
		w.start("a")
		exceed(w)
		if began := w.watch(time.Second, "limit_reached"); !slices.Equal(began, []string{"a: " + label}) {
			t.Errorf("%s: the alarms are %q", label, began)
		}
	}
}
