package longpoll

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/reserve"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/pool"
)

// A transport exists before its user is known. Until WELCOME it has a place in Server.opening, charged to the client's network,
// and from then on one in Server.joined, charged to the user. Transports that never log in thus displace only each other.

// transportsLabel names both pools in alarms and metrics.
const transportsLabel = "longpoll_transports"

var errShuttingDown = errors.New("this router is shutting down")

func (s *Server) initPools() {
	size := int64(transportsMax)
	if s.cfg.TransportBytes > 0 {
		size = min(size, max(s.cfg.TransportBytes/transportBytes, 1))
	}
	s.opening = pool.New(size, pool.Full{Label: transportsLabel, Limit: fmt.Sprintf("%d long polling transports that are logging in", size)})
	s.joined = pool.New(size, pool.Full{Label: transportsLabel, Limit: fmt.Sprintf("%d long polling transports", size)})
	s.crowded = pool.New(0, pool.Full{
		Label: "limits.connections_per_address", Limit: fmt.Sprintf("%d long polling transports from one address", s.cfg.PerAddress),
	})
}

// Pools returns the server's own pools, which excludes that of Config.Bodies.
func (s *Server) Pools() []*pool.Pool { return []*pool.Pool{s.opening, s.joined, s.crowded} }

// strangerOf returns the owner of a request from a client that has not logged in.
func (s *Server) strangerOf(r *http.Request) reserve.Owner {
	if s.cfg.Network == nil {
		return reserve.Owner{}
	}
	return pool.Stranger(s.cfg.Network(r), "")
}

// admit lists a new transport. If there is no place for it, it returns the transports to end in exchange: the oldest that have
// not logged in, of the network that has the most.
func (s *Server) admit(t *transport) (displaced []*transport, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, errShuttingDown
	case t.from != 0 && s.of[t.from] >= s.cfg.PerAddress:
		return nil, s.crowded.Refuse()
	}
	t.place = s.opening.Hold(t.owner)
	for !t.place.Grow(1) {
		places := make([]*pool.Hold, len(s.strangers))
		for i, other := range s.strangers {
			places[i] = other.place
		}
		oldest := s.strangers[s.opening.Largest(places)]
		s.opening.Refuse()
		s.forgetLocked(oldest)
		displaced = append(displaced, oldest)
	}
	s.strangers = append(s.strangers, t)
	s.transports[t.id] = t
	s.of[t.from]++
	s.pumps.Add(1)
	return displaced, nil
}

// welcome charges a transport to the user who has logged in. If the user has no place left, it returns the ABORT that replaces
// the WELCOME.
func (s *Server) welcome(t *transport, owner reserve.Owner) (abort []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.transports[t.id] != t {
		return nil
	}
	place, err := s.joined.Take(owner, 1)
	if err != nil {
		return codec.AppendAbort(nil, t.protocol.serializer, wamp.ErrUnavailable, err.Error())
	}
	s.leavePlace(t)
	t.place = place
	t.owner = owner
	return nil
}

// leavePlace releases the place of t. s.mu is held.
func (s *Server) leavePlace(t *transport) {
	t.place.Release()
	if i := slices.Index(s.strangers, t); i >= 0 {
		s.strangers = slices.Delete(s.strangers, i, i+1)
	}
}

func (s *Server) ownerOf(t *transport) reserve.Owner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return t.owner
}

// forget hides a transport from requests, and releases its place.
func (s *Server) forget(t *transport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetLocked(t)
}

func (s *Server) forgetLocked(t *transport) {
	if s.transports[t.id] != t {
		return
	}
	delete(s.transports, t.id)
	s.leavePlace(t)
	s.of[t.from]--
	if s.of[t.from] == 0 {
		delete(s.of, t.from)
	}
}
