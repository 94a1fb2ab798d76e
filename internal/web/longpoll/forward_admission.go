package longpoll

import (
	"net/http"
	"sync"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/web/pool"
)

// forwardingIdleTimeout is how long a node keeps connections reserved for a transport of another
// node after its last request. It is short, because a load balancer may send each request to a
// different node.
const forwardingIdleTimeout = 5 * time.Second

// foreignTransports holds the capacity for the transports of other nodes whose requests this node
// forwards.
type foreignTransports struct {
	slots *pool.Pool

	mu   sync.Mutex
	byID map[string]*foreignTransport
}

// foreignTransport is guarded by foreignTransports.mu.
type foreignTransport struct {
	id               string
	requestsInFlight int
	slots            *pool.Hold
	releaseConns     func() // nil until connections are reserved
	// Only a transport that its node has confirmed outlasts its requests, so that invented IDs
	// cannot fill the table.
	isConfirmed bool
	idleTimer   *time.Timer
}

// slotsFor returns the slots that a transport's requests take. The first slot covers a receive and
// a send, so that the pending receives cannot lock the sends out.
func slotsFor(requests int) int64 {
	if requests <= 1 {
		return int64(requests)
	}
	return int64(requests - 1)
}

// begin admits a request. Unless it fails, the caller must call finish.
func (f *foreignTransports) begin(id string, owner reserve.Owner) (*foreignTransport, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	t := f.byID[id]
	if t == nil {
		t = &foreignTransport{id: id, slots: f.slots.NewHold(owner)}
	}
	if err := t.slots.Resize(slotsFor(t.requestsInFlight + 1)); err != nil {
		return nil, err
	}

	t.requestsInFlight++
	f.byID[id] = t
	return t, nil
}

// reserveConns calls reserve, which may be nil, unless t has its connections already.
func (f *foreignTransports) reserveConns(t *foreignTransport, r *http.Request, reserve func(*http.Request) func()) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if t.releaseConns == nil && reserve != nil {
		t.releaseConns = reserve(r)
	}
}

// recordReply records whether the transport's node still has it.
func (f *foreignTransports) recordReply(t *foreignTransport, isOpen bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t.isConfirmed = isOpen
}

// finish ends a request.
func (f *foreignTransports) finish(t *foreignTransport) {
	f.mu.Lock()
	defer f.mu.Unlock()

	t.requestsInFlight--
	t.slots.Resize(slotsFor(t.requestsInFlight))

	switch {
	case !t.isConfirmed:
		f.removeIfIdleLocked(t)
	case t.idleTimer != nil:
		t.idleTimer.Reset(forwardingIdleTimeout)
	default:
		t.idleTimer = time.AfterFunc(forwardingIdleTimeout, func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.removeIfIdleLocked(t)
		})
	}
}

func (f *foreignTransports) removeIfIdleLocked(t *foreignTransport) {
	if t.requestsInFlight > 0 || f.byID[t.id] != t {
		return
	}

	delete(f.byID, t.id)
	if t.idleTimer != nil {
		t.idleTimer.Stop()
	}
	if t.releaseConns != nil {
		t.releaseConns()
	}
}
