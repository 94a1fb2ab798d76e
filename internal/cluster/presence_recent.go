package cluster

import (
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route/wire"
)

// recentUsersFetch is the state of a new node's request for the users that left shortly before it
// started (see tables.Directory.AppendRecentUsers).
type recentUsersFetch struct {
	*environment
	peers     *peerTable
	directory *tables.Directory

	fetchDeadline int64    // when the grace periods of those users have ended; 0 once a peer has responded
	peersToQuery  []string // the peers that have become reachable; the first has a request in flight
}

// fetchFrom requests the recently departed users from a peer that has become reachable, unless
// another peer has already supplied them.
func (f *recentUsersFetch) fetchFrom(name string) {
	if f.Now() >= f.fetchDeadline || f.config.LocalDirectory {
		return
	}
	f.peersToQuery = append(f.peersToQuery, name)
	if len(f.peersToQuery) == 1 {
		f.request()
	}
}

func (f *recentUsersFetch) request() {
	f.peers.call(f.peersToQuery[0], wire.RequestRecentUsers, nil, peer.RequestTimeout,
		func(response []byte, err error) {
			f.peersToQuery = f.peersToQuery[1:]
			// A peer that has itself just started may send an empty response. In that case, query
			// the next peer.
			if err == nil && len(response) > 0 && f.directory.MergeRecentUsers(response, f.Now()) {
				f.fetchDeadline = 0
				f.peersToQuery = nil
			}
			if len(f.peersToQuery) > 0 {
				f.request()
			}
		})
}

func (f *recentUsersFetch) serve(_ string, _ []byte, respond func([]byte, bool)) {
	respond(f.directory.AppendRecentUsers(nil, f.Now()), true)
}
