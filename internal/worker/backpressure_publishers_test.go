package worker_test

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

func TestOverloadPausesOnlyHeavyPublishers(t *testing.T) {
	for name, at := range map[string]struct{ node, worker int }{
		"same worker":  {0, 0},
		"other worker": {0, 1},
		"other node":   {1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := routertest.New(t, 2, 2, 0, session.Limits{})
			heavy := cluster.Join("heavy", at.node, at.worker, wamp.JSON)
			light := cluster.Join("light", at.node, at.worker, wamp.JSON)
			for _, name := range []string{"s1", "s2", "s3", "s4"} {
				cluster.SendAndSettle(cluster.Join(name, 0, 0, wamp.JSON), `[32,1,{},"all"]`)
			}
			cluster.SendAndSettle(cluster.Join("s5", 0, 0, wamp.JSON), `[32,1,{},"one"]`)
			limit := func(bytes uint64) {
				cluster.FeedAllWorkers(worker.Input{Kind: worker.InPublisherLimit, ID: bytes})
				cluster.Settle()
			}
			payload := `["` + strings.Repeat("x", 1000) + `"]]`
			publishAndExpect := func(wantsHeavyPaused bool) {
				t.Helper()
				cluster.SendAndSettle(heavy, `[16,1,{},"all",`+payload)
				cluster.SendAndSettle(light, `[16,1,{},"one",`+payload)
				if heavy.Paused != wantsHeavyPaused || light.Paused {
					t.Fatalf("paused: the heavy publisher %v, the light one %v; want %v and false",
						heavy.Paused, light.Paused, wantsHeavyPaused)
				}
			}
			publishAndExpect(false)
			limit(6000)
			publishAndExpect(false)
			publishAndExpect(true)

			// A pause on another worker expires, so that a lost frame cannot make it permanent. The
			// next event renews it.
			cluster.Now += int64(time.Second)
			cluster.FeedAllWorkers(worker.Input{Kind: worker.InTick})
			cluster.Settle()
			if !heavy.Paused {
				publishAndExpect(true)
			}

			limit(0)
			if heavy.Paused {
				t.Fatal("the publisher is still paused after the overload")
			}
			limit(6000)
			publishAndExpect(false)
		})
	}
}
