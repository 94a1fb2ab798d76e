package integration

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
)

func TestSuccessorIgnoresCopiesThatWereDiscardedAndRepairedEarlier(t *testing.T) {
	w := newForgettingWorld(t, false, "a", "b", "c")
	w.reloadHistories(w.live[0], nil)
	w.Advance(time.Second)
	w.reloadHistories(w.live[0], histories(five))
	w.Advance(time.Minute)

	w.silence(w.live[2])
	successor := w.Start("d", 2)
	w.Run()
	w.Advance(time.Second) // it takes a moment to reach its seeds
	for _, n := range w.live {
		w.SetMember(n, successor, true)
		w.SetMember(successor, n, true)
	}
	w.Advance(2 * forgetAfter)
	w.expectGreetings(false)
}

// The only node of a zone cannot hand over, so reads wait for its disk. It still receives its
// peers' rolls while its links close.
func TestStoppedNodeOfAZoneIsForgottenOnceItHasASuccessor(t *testing.T) {
	var log strings.Builder
	w := newDiskWorld(t)
	w.Latency = time.Millisecond
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		c.Config = func(cfg *config.Config) { cfg.Cluster.ForgetAfter = forgetAfter }
		c.Log = slog.New(slog.NewTextHandler(&log, nil))
	}
	w.with("a1", "a2", "b1")
	w.publishVia(w.node("a1"), "hello")
	w.Advance(time.Second)

	stopped := w.node("b1")
	w.stop(stopped)
	w.declareDead(stopped)
	if strings.Contains(log.String(), "had stopped waiting for this node") {
		t.Error("a graceful shutdown logs that the node was forgotten")
	}
	w.with("b2").Advance(2 * forgetAfter)
	if reason := w.reasonNotToStop(w.node("b2")); reason != "" {
		t.Errorf("after forget_after, the successor should be safe to stop, but: %s", reason)
	}
}
