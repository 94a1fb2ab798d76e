package config

import "slices"

// This file keeps other processes from joining a cluster. A peer bypasses all logins and rules.

// restrictsClients reports whether the node has logins or rules. The users of a node without
// listeners log in with the program that embeds it.
func (c *Config) restrictsClients() bool {
	return c.Guarded || c.hasRules() || len(c.AnonymousRoles()) == 0 || len(c.Listen) == 0
}

// disableUnusedGossip turns the default gossip address off if the node restricts its clients, and
// no setting shows that it is meant to have peers. Without a key, any local process could join it.
func (p *parser) disableUnusedGossip() {
	isGiven := func(key string) bool { return len(p.locationsByKey[key]) > 0 }
	clusterKeys := append([]string{"gossip", "link", "join", "advertise"}, linkTLSOptionKeys...)
	expectsPeers := p.secretForm(clusterKeyKey) != "" || slices.ContainsFunc(clusterKeys, isGiven)

	if c := &p.config; c.restrictsClients() && !expectsPeers {
		c.Gossip = ""
		c.Link = ""
	}
}

// leavesGossipOpen reports whether c has the first logins or rules of a running node that any peer
// can join, and protects them with a setting that only a restart applies.
func (c *Config) leavesGossipOpen(running *Config) bool {
	isOpen := running.Gossip != "" && running.ClusterKey == nil && !running.restrictsClients()
	isProtected := c.Gossip != running.Gossip || c.Link != running.Link || c.ClusterKey != nil ||
		c.LinkCert != running.LinkCert
	return isOpen && isProtected && c.restrictsClients()
}

// requireClusterKey rejects a gossip or link address that other machines could join without a key.
func (p *parser) requireClusterKey() {
	c := &p.config
	if p.secretForm(clusterKeyKey) != "" || (c.Insecure && !c.restrictsClients()) {
		return
	}

	danger := "could join the cluster"
	lastRemedy := "allow it with --insecure"
	if c.restrictsClients() {
		danger += ", and bypass all logins and rules"
		lastRemedy = "run a single node with --gossip off"
	}

	isExposed := func(addr string) bool { return addr != "" && checkHostPort(addr) == nil && !isLoopback(addr) }
	if isExposed(c.Gossip) {
		p.addProblem(p.locationOf("gossip", 0),
			"any node that can reach %s %s: set cluster_key or --cluster-key-file FILE, or %s",
			c.Gossip, danger, lastRemedy)
	}
	if isExposed(c.Link) && len(p.locationsByKey["link"]) > 0 && c.LinkCert == "" {
		p.addProblem(p.locationOf("link", 0),
			"any node that can reach %s %s: set cluster_key, --cluster-key-file FILE or --link-cert FILE, or %s",
			c.Link, danger, lastRemedy)
	}
}
