package cluster

import (
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/router/wire"
)

// recentUsersFetch is the state of a new node's request for the users that left shortly before it started (see
// tables.Directory.AppendRecentUsers).
type recentUsersFetch struct {
	fetchDeadline int64    // when the grace periods of those users have ended; 0 once a peer has responded
	peersToQuery  []string // the peers that have become reachable; the first has a request in flight
}

// fetchRecentUsers requests the recently departed users from a peer that has become reachable, unless another peer has
// already supplied them.
func (c *Cluster) fetchRecentUsers(name string) {
	x := &c.presence.recentUsers
	if c.Now() >= x.fetchDeadline || c.config.LocalDirectory {
		return
	}
	x.peersToQuery = append(x.peersToQuery, name)
	if len(x.peersToQuery) == 1 {
		c.requestRecentUsers()
	}
}

func (c *Cluster) requestRecentUsers() {
	x := &c.presence.recentUsers
	c.Call(x.peersToQuery[0], wire.RequestRecentUsers, nil, peer.RequestTimeout, func(response []byte, err error) {
		x.peersToQuery = x.peersToQuery[1:]
		// A peer that has itself just started may send an empty response. In that case, query the next peer.
		if err == nil && len(response) > 0 && c.directory.MergeRecentUsers(response, c.Now()) {
			*x = recentUsersFetch{}
		}
		if len(x.peersToQuery) > 0 {
			c.requestRecentUsers()
		}
	})
}

func (c *Cluster) serveRecentUsers(_ string, _ []byte, respond func([]byte, bool)) {
	respond(c.directory.AppendRecentUsers(nil, c.Now()), true)
}
