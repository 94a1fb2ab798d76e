package transport

import (
	"bytes"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
)

// A long polling session has no connection of its own, and needs new ones for as long as it lasts.
// A limit must refuse new sessions, but never the requests of an admitted one:
//
//   - Each session reserves two of the node's connections and file descriptors. A newcomer is
//     refused if it would take one of them.
//   - A session counts as one connection of its address, which includes its requests.
//   - Only a connection's first request shows whether it belongs to a session. One that exceeds a
//     limit therefore stays open until then, within a headroom that grows with the sessions.
//
// The sessions of other nodes reserve connections too, while this node forwards their requests.
// Those sessions have been admitted elsewhere, so they may take this node above its limits.

const (
	// connsPerPollingSession allows for one request that receives and one that sends.
	connsPerPollingSession = 2
	// headroomPerPollingSession adds one for a connection that is still closing.
	headroomPerPollingSession = connsPerPollingSession + 1
)

// pollingCounts describes the long polling of all clients.
type pollingCounts struct {
	sessions atomic.Int64
	conns    atomic.Int64 // the connections whose latest request belongs to a session

	byAddress map[uint64]addressPolling // by AddressKey; guarded by Server.mu
}

// unusedReserve returns how many of the sessions' reserved connections are not open.
func (p *pollingCounts) unusedReserve() int64 {
	return max(connsPerPollingSession*p.sessions.Load()-p.conns.Load(), 0)
}

// addressPolling describes the long polling of one address. Its conns are a part of the address's
// count in Server.connsPerAddress.
type addressPolling struct{ sessions, conns int32 }

// exemptConns returns how many of the address's connections do not count towards its limit.
func (a addressPolling) exemptConns() int32 { return min(a.conns, connsPerPollingSession*a.sessions) }

// addPollingLocked adds to the counts of an address. s.mu is held.
func (s *Server) addPollingLocked(key uint64, by addressPolling) {
	if key == 0 {
		return
	}

	a := s.polling.byAddress[key]
	a.sessions += by.sessions
	a.conns += by.conns
	if a == (addressPolling{}) {
		delete(s.polling.byAddress, key)
	} else {
		s.polling.byAddress[key] = a
	}
}

func (s *Server) addPolling(key uint64, by addressPolling) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addPollingLocked(key, by)
}

// AdmitPollingSession admits the long polling session that a request opens, and reserves
// connections for its further requests until release is called. The error names the limit that
// refuses the session. It is intended for the [Config.HTTP] handler; see also
// [Config.IsPollingRequest].
func (s *Server) AdmitPollingSession(r *http.Request) (release func(), err error) {
	d := connOfRequest(r)
	_, key := ClientOf(r)
	releaseReserve := s.reserveForPolling(key)
	d.setPolling(true)

	// Until it ends, a proxied request is counted against its address beside the session.
	var extra int32
	if key != d.addressKey {
		extra = 1
	}

	const pipes = 1 // the session's in-process connection is not open yet
	reason, isFull := s.exceededNodeLimit(pipes)
	if !isFull && !s.addToAddressCountWithExtra(key, 1, extra) {
		reason = RefusedAddress
		isFull = true
	}
	if isFull {
		releaseReserve()
		s.reportLimit(reason, d.clientAddrOf(r), key)
		return nil, errors.New(s.limitMessage(reason, key))
	}

	return sync.OnceFunc(func() {
		s.addToAddressCount(key, -1)
		releaseReserve()
	}), nil
}

// ReserveForForwardedPolling reserves connections for the long polling session to which a request
// belongs, until release is called. Another node has admitted that session, so no limit applies. It
// is intended for the [Config.HTTP] handler.
func (s *Server) ReserveForForwardedPolling(r *http.Request) (release func()) {
	_, key := ClientOf(r)
	return sync.OnceFunc(s.reserveForPolling(key))
}

func (s *Server) reserveForPolling(key uint64) (release func()) {
	s.polling.sessions.Add(1)
	s.addPolling(key, addressPolling{sessions: 1})

	return func() {
		s.addPolling(key, addressPolling{sessions: -1})
		s.polling.sessions.Add(-1)
	}
}

// exceededNodeLimit returns the node-wide limit that the open and reserved connections exceed,
// together with a number of further pipes.
func (s *Server) exceededNodeLimit(pipes int64) (reason Refusal, isExceeded bool) {
	switch {
	case s.openConns.Load()+pipes+s.polling.unusedReserve() > int64(s.cfg.Limits.ConnectionsMax):
		return RefusedConnections, true
	case s.lacksDescriptors(-1):
		return RefusedDescriptors, true
	}
	return 0, false
}

// addToAddressHeadroom counts a connection or proxied request that may belong to a polling session,
// even if its address is at its limit. It returns false if the address has no headroom left.
func (s *Server) addToAddressHeadroom(key uint64) bool {
	s.mu.Lock()
	a := s.polling.byAddress[key]
	s.mu.Unlock()

	// This node does not know a session of another node before it has forwarded a request.
	forUnknownSessions := int32(min(s.cfg.Limits.ConnectionsPerAddressMax, maxRefusalResponses))
	return s.addToAddressCountWithExtra(key, 1, headroomPerPollingSession*a.sessions-a.exemptConns()+forUnknownSessions)
}

// deferRefusal marks c as over a limit, and postpones the report until its first request is known.
func (c *conn) deferRefusal(reason Refusal) {
	c.isRefusalDeferred = true
	c.exceededLimit = reason
	c.flags |= flagOverLimit
}

// isExemptFromRefusal reports whether c is served although it exceeds a limit, because its first
// request belongs to a polling session.
func (l *loop) isExemptFromRefusal(c *conn, head []byte) bool {
	if !c.isRefusalDeferred || wantsUpgrade(head) {
		return false
	}

	_, target, _ := bytes.Cut(head, []byte(" "))
	target, _, _ = bytes.Cut(target, []byte(" "))
	path, _, _ := bytes.Cut(target, []byte("?"))
	return l.server.cfg.IsPollingRequest(string(path))
}

// reportDeferredRefusal counts and logs the refusal of c if it was deferred.
func (l *loop) reportDeferredRefusal(c *conn) {
	if c.isRefusalDeferred {
		c.isRefusalDeferred = false
		l.server.reportLimit(c.exceededLimit, l.clientAddrOf(c), c.addressKey)
	}
}

// setPolling records whether the connection serves a polling session, and returns whether it did.
func (d *detachedConn) setPolling(isPolling bool) (wasPolling bool) {
	s := d.server
	s.mu.Lock()
	defer s.mu.Unlock()

	wasPolling = d.isPolling
	d.isPolling = isPolling && !d.isReleased.Load()
	if d.isPolling == wasPolling {
		return wasPolling
	}

	by := int32(1)
	if wasPolling {
		by = -1
	}
	s.polling.conns.Add(int64(by))
	s.addPollingLocked(d.addressKey, addressPolling{conns: by})
	return wasPolling
}

// admitRequest applies the limits to a connection's next request, because proxies and browsers use
// one connection for polling and for other requests. If it returns false, it has responded.
func (s *Server) admitRequest(w http.ResponseWriter, r *http.Request, d *detachedConn, isPolling bool) bool {
	wasPolling := d.setPolling(isPolling)
	if isPolling {
		// An idle connection must not occupy the headroom that others need for their requests.
		if d.overLimit && s.exceedsPollingReserve(d.addressKey) {
			w.Header().Set("Connection", "close")
		}
		return true
	}
	if !wasPolling {
		return true
	}

	reason, isFull := s.exceededNodeLimit(0)
	if !isFull && s.exceedsAddressLimit(d.addressKey) {
		reason = RefusedAddress
		isFull = true
	}
	if !isFull {
		return true
	}

	s.reportLimit(reason, d.clientAddrOf(r), d.addressKey)
	w.Header().Set("Connection", "close")
	respondLimitReached(w, r, s.limitMessage(reason, d.addressKey))
	return false
}

// exceedsPollingReserve reports whether the node or the address has more connections for polling
// than its sessions have reserved.
func (s *Server) exceedsPollingReserve(key uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	a := s.polling.byAddress[key]
	return a.conns > a.exemptConns() || s.polling.conns.Load() > connsPerPollingSession*s.polling.sessions.Load()
}

func (s *Server) exceedsAddressLimit(key uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	limit := s.cfg.Limits.ConnectionsPerAddressMax
	return limit >= 0 && int(s.connsPerAddress[key]-s.polling.byAddress[key].exemptConns()) > limit
}
