package baseline

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// style holds the settings of one baseline variant.
type style struct {
	about       string
	tune        func(*raft.Config)
	etcd        time.Duration // the tick interval of etcd/raft; 0 selects hashicorp/raft
	lease       time.Duration // the TTL of each node's lease; 0 disables leases
	isHybrid    bool          // only single-owner registrations are in the log
	sessions    bool          // sessions are replicated through the log too
	flood       bool          // messages go to all nodes as soon as any node has a subscriber
	gateway     bool          // all proposals pass through node 0
	skipCatchUp bool          // serve clients before catching up, and bootstrap without waiting for peers
}

// styles lists the Raft variants by name.
var styles = map[string]style{
	"raft":     {about: "Raft with the library's default timeouts: 1 s, 1 s, 500 ms", tune: func(*raft.Config) {}},
	"raft-lan": {about: "Raft with LAN timeouts: elections after 150 to 300 ms", tune: lan},
	"raft-etcd": {
		about: "Raft with go.etcd.io/raft and the timeouts of raft-lan",
		tune:  func(*raft.Config) {}, etcd: 10 * time.Millisecond,
	},
	"raft-etcd-1s": {
		about: "raft-etcd with elections after 1 to 2 s, as in etcd's defaults",
		tune:  func(*raft.Config) {}, etcd: time.Second / etcdElection,
	},
	"raft-lease": {
		about: "raft-etcd, and a node revokes its single-owner registrations when it cannot renew its 2 s lease",
		tune:  func(*raft.Config) {}, etcd: 10 * time.Millisecond, lease: leaseTTL,
	},
	"hybrid": {
		about: "raft-lease for single-owner registrations, and gossip for everything else",
		tune:  func(*raft.Config) {}, etcd: 10 * time.Millisecond, lease: leaseTTL, isHybrid: true,
	},
	"raft-paper": {
		about:       "a re-implementation of the 2019 design: connects wait for the log, node 0 is the gateway, messages flooded, no join barrier",
		tune:        func(*raft.Config) {},
		sessions:    true,
		flood:       true,
		gateway:     true,
		skipCatchUp: true,
	},
}

// gossipTables is the --tables value that selects kleeblatt's own replication.
const gossipTables = "gossip"

// lan sets timeouts for round trips of at most a few milliseconds. The library
// randomizes a timeout between one and two times the configured value.
func lan(c *raft.Config) {
	c.HeartbeatTimeout = 150 * time.Millisecond
	c.ElectionTimeout = 150 * time.Millisecond
	c.LeaderLeaseTimeout = 100 * time.Millisecond
}

// fitTimeouts lengthens the timeouts that are too short for the round trip between the nodes. An
// election timeout lasts at least ten round trips, as etcd's tuning guide advises. A lease outlasts
// two elections, each of which may take twice the timeout.
func (s *style) fitTimeouts(roundTrip time.Duration) {
	election := 10 * roundTrip
	if s.etcd > 0 {
		s.etcd = max(s.etcd, election/etcdElection)
	}
	if s.lease > 0 {
		s.lease = max(s.lease, 4*election)
	}

	tune := s.tune
	s.tune = func(c *raft.Config) {
		tune(c)
		c.HeartbeatTimeout = max(c.HeartbeatTimeout, election)
		c.ElectionTimeout = max(c.ElectionTimeout, election)
		c.LeaderLeaseTimeout = max(c.LeaderLeaseTimeout, election/2)
	}
}

// electionTimeout returns the shortest time for which a follower waits for its leader.
func (s *style) electionTimeout() time.Duration {
	if s.etcd > 0 {
		return s.etcd * etcdElection
	}

	c := raft.DefaultConfig()
	s.tune(c)
	return c.HeartbeatTimeout
}

func styleNames() []string {
	names := []string{gossipTables}
	for name := range styles {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// styleOf returns the named variant, or nil for gossip.
func styleOf(name string) (*style, error) {
	if name == gossipTables {
		return nil, nil
	}
	s, ok := styles[name]
	if !ok {
		return nil, fmt.Errorf("--tables %s: must be one of %s", name, strings.Join(styleNames(), ", "))
	}
	return &s, nil
}
