package report

import "strings"

// displayNames translates phrases in raw files to the terms of the manual. Figure names are keys in
// the raw files, so they cannot change without invalidating stored results. At each position, the
// first matching phrase wins.
var displayNames = strings.NewReplacer(
	// Availability.
	"cold start: complete", "cold start time",
	"one cluster after a kill: pairs of nodes that exchange events", "connected node pairs after a kill",
	"one cluster again after a kill", "cluster recovery after a kill",
	"connects that failed because the second was over", "connections that timed out",
	"connect while all start", "connect during startup",
	" lost per kill", " downtime per kill",
	" lost per graceful stop", " downtime per graceful shutdown",
	" back after a fault", " recovery time",
	", longest", ", maximum",
	", most", ", maximum",
	"a node ended by itself", "unexpected node exits",
	"restarts after which the node had no part in the cluster for 20 s", "restarts without a rejoin within 20 s",
	"part in the cluster after a restart", "rejoin time after a restart",
	"no complete cluster 60 s after a start under load", "cluster startups under load that took over 60 s",
	"complete after a start under load", "cluster startup under load",
	"a new node serves after", "time until a new node serves clients",
	"failed while the cluster grew", "failures while the cluster grew",

	// Partitions.
	"2 against 2 against 1", "2/2/1 split",
	"2 against 3", "2/3 split",
	"one not heard by two", "one-way partition",
	"one stopped", "one node suspended",
	" ok in the part of ", " ok on the side of ",
	" ok in the parts of ", " ok on the sides of ",
	" ok in all nodes", " ok on all nodes",
	" ok in the others", " ok on the other nodes",
	"healed after ", "time to heal, ",
	"accepted twice", "procedures with two owners",
	"event within the part", "same-side event",
	"worst component", "worst side",
	"registrations revoked, and their owners told", "registrations revoked with notification",
	"pairs of nodes without events 20 s after a fault", "disconnected node pairs 20 s after a fault",
	"time of 100,000 changes while cut", "time for 100,000 changes during the partition",
	"subscriptions that one side refused, and the other one granted",
	"subscriptions rejected by one side and granted by the other",
	"processor time while cut and nothing changed", "idle CPU use during the partition",
	"apart for", "partition duration",
	"equal again after the heal", "convergence time",
	"bytes between nodes for it", "traffic between nodes to converge",
	"processor time for it", "CPU time to converge",

	// Resources and load.
	loopBound, loopBound,
	"bound from the busiest loop", "bound from the busiest loop of the busiest process",
	"lost or never published", "delivery rate below the due rate",
	"processor time per node", "CPU use per node",
	"processor time", "CPU time",
	"processors of the clients were busy", "client CPU use",
	"resident, all nodes, before them", "RSS, all nodes, without sessions",
	"resident, all nodes, with them", "RSS, all nodes, with sessions",
	"resident", "RSS",
	"proportional", "PSS",
	"not reached by an event in the end", "sessions that missed the final event",
	"as it is stored", "compressed",
	"code of this router", "kleeblatt code",
	"tables of functions and lines", "function and line tables",
	"tries for each of these", "samples per delay",
	"seen from the other node", "subscription propagation time",
	"never seen", "subscriptions that never propagated",
	"time until events cross in all realms", "time until all realms route across nodes",

	// Descriptions of systems.
	"the baselines' program with the product's tables", "the evaluation binary with kleeblatt's gossip replication",
	"this router, equal nodes and gossip", "the kleeblatt binary, as a cluster",
	"one node of this router, alone", "a single kleeblatt node",
	"this router", "kleeblatt",
	"a full mesh of routes, its defaults", "full mesh, default settings",
	"the limit of this machine: it forwards and understands nothing", "a minimal router that only forwards messages",
	"Raft tables by another library (go.etcd.io/raft), timeouts for a LAN",
	"Raft replication with go.etcd.io/raft, LAN timeouts",
	"Raft tables, timeouts for a LAN", "Raft replication with hashicorp/raft, LAN timeouts",
	"Raft tables, the library's timeouts", "Raft replication, the library's default timeouts",

	// CPU pinning.
	"nothing: nodes and clients share", "no pinning, nodes and clients share",
	"each node on a processor of its own", "one CPU per node",
	"processor", "CPU",
)

// displayName returns a figure name or description from a raw file as the report shows it.
func displayName(recorded string) string { return displayNames.Replace(recorded) }
