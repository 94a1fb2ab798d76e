package alarm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// certificateWarning is how long before its end a certificate is an alarm: time enough for whoever
	// renews it by hand.
	certificateWarning = 14 * 24 * time.Hour
	// startTime is what nodes of a cluster that start or reload together need.
	startTime = 10 * time.Second
	// countedHold is how long an alarm stays that tells of something counted: a monitoring system that looks
	// every 30 s sees it.
	countedHold = 35 * time.Second
	// shortHold keeps an alarm from coming and going while a value moves about its limit.
	shortHold = 10 * time.Second
	// full is the share of descriptors or memory from which on they are short, in percent.
	full = 90
	// budgetFull is the same for a budget. Large sessions are refused from 75 %.
	budgetFull = 70
)

// rule is one kind of alarm.
type rule struct {
	name     string
	severity Severity
	after    time.Duration // how long it has to last before it is an alarm
	hold     time.Duration // how long it stays after it was last found
	remedy   string
	find     func(f, before *Facts, found func(finding))
}

// finding is a condition that holds at this moment.
type finding struct {
	about string
	since time.Time // zero: now
	text  string
}

// rules is the table of all alarms.
var rules = []rule{
	{
		name: "partition", severity: Critical,
		remedy: "Clients on both sides are served, and the tables heal by themselves. Look at the network and the " +
			"firewall between the nodes, and at the advertise setting of both. If the machine is lost for good, run: kleeblatt forget NODE",
		find: func(f, _ *Facts, found func(finding)) {
			for _, n := range f.Nodes {
				if n.State == CutOff {
					text := "node " + n.Name + " does not answer: it is cut off, or its machine is down or very busy" + n.addressHint()
					if n.Why != "" {
						text = "there is no link to node " + n.Name + ": " + n.Why
					}
					found(finding{about: n.Name, since: n.Since, text: text})
				}
			}
		},
	}, {
		name: "node_lost", severity: Critical,
		remedy: "Start the node again, and read the end of its log. If it will not come back, run: kleeblatt forget NODE",
		find: func(f, _ *Facts, found func(finding)) {
			for _, n := range f.Nodes {
				if n.State == Crashed {
					found(finding{about: n.Name, since: n.Since, text: "the process of node " + n.Name + " is gone, and it said no goodbye" + n.addressHint()})
				}
			}
		},
	}, {
		name: "seed_unreachable", severity: Warning, after: startTime,
		remedy: "Nothing is lost now, but a node that starts may find nobody. Correct --join or the seed file, or start a node there",
		find: func(f, _ *Facts, found func(finding)) {
			for _, s := range f.SilentSeeds {
				found(finding{about: s, text: "no node answers at the seed " + s})
			}
			for _, s := range slices.Sorted(maps.Keys(f.UnusableSeeds)) {
				found(finding{about: s, text: "the seed " + s + " is not usable: " + f.UnusableSeeds[s]})
			}
		},
	}, {
		name: "address_unreachable", severity: Warning,
		remedy: "Set advertise on the node whose address the other cannot reach, and restart it. If both addresses are right, " +
			"open the gossip port for UDP",
		find: func(f, _ *Facts, found func(finding)) {
			for _, n := range f.Nodes {
				if n.State == Reached && n.NeverProbed {
					found(finding{about: n.Name, text: fmt.Sprintf("node %s is linked, but gossip probes between it (%s) and this node (%s) "+
						"get no response: check advertise on both", n.Name, n.Advertised, f.Advertised)})
				}
			}
		},
	}, {
		name: "clients_refused", severity: Critical, hold: countedHold,
		remedy: "Raise the limit if the machine can bear it, or add a node",
		find: func(f, before *Facts, found func(finding)) {
			for _, c := range f.Refused {
				if c.Value > valueOf(before.Refused, c.Label) {
					found(finding{about: c.Label, text: "the node turns clients away, because " + c.Label + " is reached"})
				}
			}
		},
	}, {
		name: "logins_throttled", severity: Warning, hold: countedHold,
		remedy: "The log names the addresses and authids. Block an attacker at the firewall, or correct the client's " +
			"credentials. If the address is that of a proxy, set trusted_proxies",
		find: func(f, before *Facts, found func(finding)) {
			if f.LoginsThrottled > before.LoginsThrottled {
				found(finding{text: "the node refuses logins from " + strings.TrimSuffix(f.ThrottledAddress.String(), "/32") +
					", because too many have failed (limits.failed_logins)"})
			}
		},
	}, {
		name: "limit_reached", severity: Warning, hold: countedHold,
		remedy: "Find the client with: kleeblatt sessions. If its use is intended, raise the limit",
		find: func(f, before *Facts, found func(finding)) {
			for _, c := range f.Limited {
				if c.Value > valueOf(before.Limited, c.Label) {
					found(finding{about: c.Label, text: "the node refuses, delays or drops something because a limit is reached: " + c.Label})
				}
			}
		},
	}, {
		name: "budget_short", severity: Warning, hold: shortHold,
		remedy: "Find the client that holds too much, or raise the limit or the memory of every node",
		find: func(f, _ *Facts, found func(finding)) {
			for _, b := range f.Budgets {
				if b.Limit == 0 || b.Used < b.Limit/100*budgetFull {
					continue
				}
				text := fmt.Sprintf("%d %% of %s (%.1f MiB) is in use; from 75 %%, only sessions that hold little can add more",
					b.Used*100/b.Limit, b.Name, float64(b.Limit)/(1<<20))
				if b.OfPeer {
					text += ". The limit is that of another node, which has a lower one than this node"
				}
				found(finding{about: b.Name, text: text})
			}
		},
	}, {
		name: "slow_consumers", severity: Warning, hold: countedHold,
		remedy: "Find them with: kleeblatt sessions. Let them subscribe to less, read faster, or raise --limit-outbox",
		find: func(f, before *Facts, found func(finding)) {
			if f.Slow > before.Slow {
				found(finding{text: "clients do not read fast enough, so the node disconnects them or drops their events"})
			}
		},
	}, {
		name: "plugin_fails", severity: Warning, hold: countedHold,
		remedy: "The log says why, and whose messages they are. Correct the plugin or its settings, and run: kleeblatt reload",
		find: func(f, before *Facts, found func(finding)) {
			for _, c := range f.Plugins {
				if c.Value > valueOf(before.Plugins, c.Label) {
					found(finding{about: c.Label, text: "plugin " + c.Label + " fails to judge messages"})
				}
			}
		},
	}, {
		name: "certificate_ends", severity: Warning,
		remedy: "Put a new certificate into the file, and run: kleeblatt reload",
		find: func(f, _ *Facts, found func(finding)) {
			for _, c := range f.Certificates {
				left := c.Ends.Sub(f.Now)
				switch {
				case left <= 0:
					found(finding{about: c.Use, text: fmt.Sprintf("the certificate of %s has expired, on %s", c.Use, c.Ends.UTC().Format(time.DateOnly))})
				case left < certificateWarning:
					found(finding{about: c.Use, text: fmt.Sprintf("the certificate of %s ends on %s", c.Use, c.Ends.UTC().Format(time.DateOnly))})
				}
			}
		},
	}, {
		name: "token_keys_unreadable", severity: Warning,
		remedy: "Restore the file, and check the job that downloads it. Until then, tokens signed with a new key are refused, and the node cannot restart",
		find: func(f, _ *Facts, found func(finding)) {
			for _, file := range f.TokenKeyFiles {
				found(finding{about: file.Path, text: "the keys for JSON Web Tokens cannot be read, so the node keeps the old ones: " + file.Reason})
			}
		},
	}, {
		name: "reload_failed", severity: Warning,
		remedy: "The node goes on with the configuration that it had. Correct the file, and run: kleeblatt reload",
		find: func(f, _ *Facts, found func(finding)) {
			if f.ReloadError != "" {
				found(finding{text: "the new configuration has a mistake: " + f.ReloadError})
			}
		},
	}, {
		name: "descriptors_short", severity: Critical, hold: shortHold,
		remedy: "Raise the limit of open files: LimitNOFILE in a unit of systemd, ulimit -n in a shell",
		find: func(f, _ *Facts, found func(finding)) {
			if short(f.Connections, f.ConnectionsMax) {
				found(finding{text: fmt.Sprintf("%d connections are open, and there are file descriptors for %d", f.Connections, f.ConnectionsMax)})
			}
		},
	}, {
		name: "memory_short", severity: Critical, hold: shortHold,
		remedy: "Give the node more memory, or lower --limit-outbox-total and --limit-connections",
		find: func(f, _ *Facts, found func(finding)) {
			if short(f.Memory, f.MemoryMax) {
				found(finding{text: fmt.Sprintf("the node uses %d MiB of the %d MiB that it may have", f.Memory>>20, f.MemoryMax>>20)})
			}
		},
	}, {
		name: "clock_ahead", severity: Warning,
		remedy: "Set the clock of that machine by NTP. Until then its registrations may lose against younger ones",
		find: func(f, _ *Facts, found func(finding)) {
			for _, n := range f.Nodes {
				if n.State == Reached && n.ClockAhead > 0 {
					found(finding{about: n.Name, text: fmt.Sprintf("the clock of node %s is %s ahead of ours", n.Name, Duration(n.ClockAhead))})
				}
			}
		},
	}, {
		name: "settings_differ", severity: Warning, after: startTime,
		remedy: "Give all nodes the same settings, and run on each: kleeblatt reload",
		find: func(f, _ *Facts, found func(finding)) {
			for _, n := range f.Nodes {
				if n.State == Reached && len(n.Differs) > 0 {
					found(finding{about: n.Name, text: "node " + n.Name + " has other settings than this one: " + strings.Join(n.Differs, ", ")})
				}
			}
		},
	},
}

// addressHint points to advertise if the node has never been linked. A wrong address looks like a partition or,
// if it refuses connections, like a crash.
func (n *Node) addressHint() string {
	if !n.NeverLinked {
		return ""
	}
	return ". It has never been reached at " + n.Advertised + ": if that address is wrong, set advertise on " + n.Name
}

func ruleOf(name string) *rule {
	for i := range rules {
		if rules[i].name == name {
			return &rules[i]
		}
	}
	panic("alarm: no rule is called " + name)
}

func valueOf(counts []Count, label string) uint64 {
	for _, c := range counts {
		if c.Label == label {
			return c.Value
		}
	}
	return 0
}

// short says that a limit is nearly reached; 0 is none.
func short[T int | uint64](now, limit T) bool { return limit > 0 && now >= limit/100*full }
