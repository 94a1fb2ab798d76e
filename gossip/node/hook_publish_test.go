package node

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

// The hook publishes far more than the client queues, while the node's only loop waits for it.
func TestPublicationFromHookArrivesOrFails(t *testing.T) {
	var own atomic.Pointer[client.Client]
	var accepted, received atomic.Int32
	record := strings.Repeat("x", 100_000)
	audit := func(m *Message) Verdict {
		for i := 0; i < 400 && string(m.URI) == "shop.orders"; i++ {
			if own.Load().Publish(t.Context(), "shop.audit", nil, record) == nil {
				accepted.Add(1)
			}
		}
		return Verdict{}
	}

	s := &site{t: t, node: start(t, Config{YAML: "{workers: 1, limits: {outbox: 64MiB}}", Hook: audit})}
	own.Store(s.mustDial(client.Options{Connect: s.node.Dial}))
	shop := s.mustDial(client.Options{Connect: s.node.Dial})
	if _, err := shop.Subscribe(contextOf(t), "shop.audit", nil, func(*client.Event) { received.Add(1) }); err != nil {
		t.Fatalf("subscribe: %v", err)
	}

	if _, err := shop.PublishAcknowledged(contextOf(t), "shop.orders", nil); err != nil {
		t.Fatalf("the order failed: %v", err)
	}

	if accepted.Load() == 0 {
		t.Error("every publication of the hook failed")
	}
	testutil.Eventually(t, patience, time.Millisecond, "each publication without an error arrives",
		func() bool { return received.Load() == accepted.Load() })
}
