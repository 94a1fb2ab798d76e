package longpoll

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// ServeForwarded serves a request that another node has passed to [Cluster.Call], and returns the
// reply. It blocks like an HTTP handler. The other node has already checked the origin.
func (s *Server) ServeForwarded(encoded []byte) ([]byte, error) {
	q, err := decodeRequest(encoded)
	if err != nil {
		return nil, err
	}

	t := s.findTransport(q)
	if t == nil {
		return inlineReply(s.notFound(q)).encode(), nil
	}

	t.addRequestsInFlight(+1)
	defer t.addRequestsInFlight(-1)
	return t.serveForwarded(q).encode(), nil
}

func (t *transport) serveForwarded(q *request) reply {
	switch q.op {
	case opFetch:
		return t.remote.fetch(q.forwardID, q.position)
	case opCancel:
		t.remote.cancel(q.forwardID)
		return reply{status: http.StatusNoContent}
	case opSend:
		// The charge includes the goroutine, which may have to wait for the router.
		const overheadBytes = 8 << 10
		memory, err := t.server.cfg.BodyReader.MemoryPool().Take(t.server.ownerOf(t), int64(len(q.body)+overheadBytes))
		if err != nil {
			return inlineReply(unavailableResponse(err))
		}
		defer memory.Release()
	}

	ctx, finish := t.remote.begin(q.forwardID)
	defer finish()

	r := t.execute(ctx, q)
	if r.size() <= maxInlineBytes {
		return inlineReply(r)
	}
	t.remote.park(q.forwardID, r)
	return reply{status: r.status, size: r.size(), contentType: r.contentType}
}

func inlineReply(r response) reply {
	defer r.done(true) // the other node closes the transport if it loses unnumbered messages
	return reply{status: r.status, size: r.size(), contentType: r.contentType, body: r.chunk(0, r.size())}
}

// remoteRequests is a transport's state for the requests that other nodes have forwarded.
type remoteRequests struct {
	mu      sync.Mutex
	running map[uint64]context.CancelFunc // by forward ID
	// lastCanceledID catches a cancellation that has overtaken its request on another lane.
	lastCanceledID uint64
	parked         *parkedResponse // only the latest receive has one
}

// parkedResponse is a large response that waits until the forwarding node has fetched it.
type parkedResponse struct {
	response
	forwardID uint64
	expiry    *time.Timer
}

// begin returns the context of a request, and a function to call when the request has ended.
func (rr *remoteRequests) begin(id uint64) (context.Context, func()) {
	ctx, cancel := context.WithCancel(context.Background())

	rr.mu.Lock()
	defer rr.mu.Unlock()
	if rr.running == nil {
		rr.running = map[uint64]context.CancelFunc{}
	}
	rr.running[id] = cancel
	if id == rr.lastCanceledID {
		cancel()
	}

	return ctx, func() {
		cancel()
		rr.mu.Lock()
		defer rr.mu.Unlock()
		delete(rr.running, id)
	}
}

// cancel ends a request, and discards its parked response.
func (rr *remoteRequests) cancel(id uint64) {
	rr.mu.Lock()
	rr.lastCanceledID = id
	cancel := rr.running[id]
	rr.mu.Unlock()

	if cancel != nil {
		cancel()
	}
	rr.unpark(rr.findParked(id), false)
}

func (rr *remoteRequests) park(id uint64, r response) {
	p := &parkedResponse{response: r, forwardID: id}

	rr.mu.Lock()
	previous := rr.parked
	rr.parked = p
	p.expiry = time.AfterFunc(ForwardTimeout, func() { rr.unpark(p, false) })
	rr.mu.Unlock()

	if previous != nil {
		previous.expiry.Stop()
		previous.done(false)
	}
}

func (rr *remoteRequests) findParked(id uint64) *parkedResponse {
	rr.mu.Lock()
	defer rr.mu.Unlock()
	if rr.parked == nil || rr.parked.forwardID != id {
		return nil
	}
	return rr.parked
}

// unpark releases p, unless it is nil or has been released before.
func (rr *remoteRequests) unpark(p *parkedResponse, wasDelivered bool) {
	rr.mu.Lock()
	isParked := p != nil && rr.parked == p
	if isParked {
		rr.parked = nil
	}
	rr.mu.Unlock()

	if isParked {
		p.expiry.Stop()
		p.done(wasDelivered)
	}
}

// fetch returns a chunk of a parked response, and releases the response after the last one.
func (rr *remoteRequests) fetch(id, offset uint64) reply {
	p := rr.findParked(id)
	if p == nil || offset >= uint64(p.size()) {
		return reply{status: http.StatusNotFound}
	}

	chunk := p.chunk(int(offset), chunkBytes)
	if int(offset)+len(chunk) == p.size() {
		rr.unpark(p, true)
	} else {
		p.expiry.Reset(ForwardTimeout)
	}
	return reply{status: http.StatusOK, size: len(chunk), body: chunk}
}
