package longpoll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/web/pool"
)

// A long polling transport exists before its user is known. Until WELCOME it has a slot in
// Server.unauthenticatedSlots, charged to the client's IP network. From then on it has a slot in
// Server.authenticatedSlots, charged to the user. Transports that never log in can thus displace
// only each other.

// transportsLabel names the limits Server.unauthenticatedSlots and Server.authenticatedSlots in
// alarms and metrics.
const transportsLabel = "longpoll_transports"

// forwardingLabel names the limits on requests for the transports of other nodes.
const forwardingLabel = "longpoll_forwarding"

var errShuttingDown = errors.New("this router is shutting down")

func (s *Server) initPools() {
	size := int64(cmp.Or(s.cfg.MaxTransports, defaultMaxTransports))
	if s.cfg.TransportBudgetBytes > 0 {
		size = min(size, max(s.cfg.TransportBudgetBytes/transportOverheadBytes, 1))
	}

	loginSize := (size + 1) / 2
	s.unauthenticatedSlots = pool.New(loginSize, pool.FullError{
		Label:     transportsLabel,
		LimitText: fmt.Sprintf("%d long polling transports that are logging in", loginSize),
	})
	s.authenticatedSlots = pool.New(size, pool.FullError{
		Label:     transportsLabel,
		LimitText: fmt.Sprintf("%d long polling transports", size),
	})

	s.foreignTransports.slots = pool.New(size, pool.FullError{
		Label:     forwardingLabel,
		LimitText: fmt.Sprintf("%d long polling transports whose requests it forwards", size),
	})
	transitFull := pool.FullError{
		Label:     forwardingLabel,
		LimitText: pool.FormatMiB(maxTransitBytes) + " of long polling messages between nodes",
	}
	s.uploadTransit = pool.New(maxTransitBytes, transitFull)
	s.downloadTransit = pool.New(maxTransitBytes, transitFull)
}

// Pools returns the pools that the server has created. The memory pool of Config.BodyReader is not
// among them.
func (s *Server) Pools() []*pool.Pool {
	return []*pool.Pool{
		s.unauthenticatedSlots, s.authenticatedSlots, s.foreignTransports.slots, s.uploadTransit, s.downloadTransit,
	}
}

// takeOrWait charges size bytes to the owner, and waits up to memoryWaitTimeout until they fit.
func takeOrWait(ctx context.Context, p *pool.Pool, owner reserve.Owner, size int) (*pool.Hold, error) {
	// Avoid creating a timer if the bytes fit at once, as they usually do.
	if hold := p.NewHold(owner); hold.Grow(int64(size)) {
		return hold, nil
	}

	ctx, cancel := context.WithTimeout(ctx, memoryWaitTimeout)
	defer cancel()
	return p.WaitAndTake(ctx, owner, int64(size))
}

// unauthenticatedOwner returns the owner to which a request is charged before the client has logged
// in: the client's IP network.
func (s *Server) unauthenticatedOwner(r *http.Request) reserve.Owner {
	if s.cfg.ClientNetwork == nil {
		return reserve.Owner{}
	}
	return pool.NetworkOwner(s.cfg.ClientNetwork(r), "")
}

// admitTransport registers a new transport. If too many transports have not logged in yet, it
// unregisters the oldest of them from the IP network that has the most, and returns them as
// displaced. The caller must end the displaced transports.
func (s *Server) admitTransport(t *transport) (displaced []*transport, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.isClosed {
		return nil, errShuttingDown
	}

	t.admissionSlot = s.unauthenticatedSlots.NewHold(t.chargedTo)
	for !t.admissionSlot.Grow(1) {
		slots := make([]*pool.Hold, len(s.unauthenticatedTransports))
		for i, other := range s.unauthenticatedTransports {
			slots[i] = other.admissionSlot
		}

		oldest := s.unauthenticatedTransports[s.unauthenticatedSlots.IndexOfLargestOwner(slots)]
		s.unauthenticatedSlots.RecordRefusal()
		s.unregisterLocked(oldest)
		displaced = append(displaced, oldest)
	}

	s.unauthenticatedTransports = append(s.unauthenticatedTransports, t)
	s.transports[t.id] = t
	s.readerGoroutines.Add(1)
	return displaced, nil
}

// chargeToUser replaces the transport's slot with one that is charged to the user who has logged
// in. If no slot is available to that user, it returns an ABORT to send instead of the WELCOME.
func (s *Server) chargeToUser(t *transport, owner reserve.Owner) (abort []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.transports[t.id] != t {
		return nil
	}

	slot, err := s.authenticatedSlots.Take(owner, 1)
	if err != nil {
		return codec.AppendAbort(nil, t.protocol.serializer, wamp.ErrUnavailable, err.Error())
	}

	s.releaseSlot(t)
	t.admissionSlot = slot
	t.chargedTo = owner
	return nil
}

// releaseSlot releases the slot of t. s.mu is held.
func (s *Server) releaseSlot(t *transport) {
	t.admissionSlot.Release()
	if i := slices.Index(s.unauthenticatedTransports, t); i >= 0 {
		s.unauthenticatedTransports = slices.Delete(s.unauthenticatedTransports, i, i+1)
	}
}

func (s *Server) ownerOf(t *transport) reserve.Owner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return t.chargedTo
}

// unregister removes a transport from the server, so that requests no longer find it, and releases
// its slot and its reserved connections.
func (s *Server) unregister(t *transport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unregisterLocked(t)
}

func (s *Server) unregisterLocked(t *transport) {
	if s.transports[t.id] != t {
		return
	}

	delete(s.transports, t.id)
	s.releaseSlot(t)
	t.releaseConns()
}
