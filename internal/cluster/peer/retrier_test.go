package peer_test

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

// heldRequests is a peer.Caller whose requests end when the test calls their callbacks.
type heldRequests struct {
	now       int64
	callbacks []func([]byte, error)
}

func (h *heldRequests) Now() int64 { return h.now }

func (h *heldRequests) Call(_ string, _ wire.RequestKind, _ []byte, _ time.Duration, done func([]byte, error)) {
	h.callbacks = append(h.callbacks, done)
}

func TestRetrierBacksOffOnlyAfterRejections(t *testing.T) {
	var r peer.Retrier
	h := new(heldRequests)
	var pauses []int64
	for i, err := range []error{
		wire.ErrLinkLost, wire.ErrRequestTimeout, wire.ErrRequestRefused, wire.ErrUnknownRequest, nil, nil, nil,
		wire.ErrNotRouted,
	} {
		r.Call(h, "b", wire.RequestPing, nil, time.Second, func([]byte, error) (isValid bool) { return false })
		if r.IsDue(h.now) || r.DueAt() != 0 {
			t.Fatal("a second attempt is due while one is in flight")
		}
		h.callbacks[i](nil, err)
		pauses = append(pauses, (r.DueAt()-h.now)/peer.RetryDelay)
		h.now = r.DueAt()
	}
	if want := []int64{1, 1, 1, 2, 4, 8, 8, 1}; !slices.Equal(pauses, want) {
		t.Errorf("pauses = %v, want %v", pauses, want)
	}
}

func TestRetrierIgnoresResponsesFromBeforeReset(t *testing.T) {
	var r peer.Retrier
	h := new(heldRequests)
	applied := ""
	for range 2 {
		r.Reset()
		r.Call(h, "b", wire.RequestPing, nil, time.Second, func(response []byte, _ error) bool {
			applied += string(response)
			return true
		})
	}
	h.callbacks[0]([]byte("old"), nil)
	if !r.IsInFlight() {
		t.Error("the abandoned attempt has ended the current one")
	}
	h.callbacks[1]([]byte("new"), nil)
	if applied != "new" || !r.IsDue(h.now) {
		t.Errorf("applied %q, due = %v", applied, r.IsDue(h.now))
	}
}
