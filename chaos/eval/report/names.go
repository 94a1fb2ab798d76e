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
	" lost per kill", " downtime per kill",
	" back after a fault", " recovery time",
	", longest", ", maximum",
	", most", ", maximum",
	"a node ended by itself", "unexpected node exits",

	// Resources and load.
	loopBound, loopBound,
	"bound from the busiest loop", "bound from the busiest loop of the busiest process",
	"lost or never published", "delivery rate below the due rate",
	"resident", "RSS",
	"proportional", "PSS",
	"as it is stored", "compressed",
	"code of this router", "kleeblatt code",
	"tables of functions and lines", "function and line tables",

	// Descriptions of systems.
	"the baselines' program with the product's tables", "the evaluation binary with kleeblatt's gossip replication",
	"this router, equal nodes and gossip", "the kleeblatt binary, as a cluster",
	"one node of this router, alone", "a single kleeblatt node",
	"this router", "kleeblatt",
	"a full mesh of routes, its defaults", "full mesh, default settings",
	"Raft tables by another library (go.etcd.io/raft), timeouts for a LAN",
	"Raft replication with go.etcd.io/raft, LAN timeouts",
	"Raft tables, timeouts for a LAN", "Raft replication with hashicorp/raft, LAN timeouts",
	"Raft tables, the library's timeouts", "Raft replication, the library's default timeouts",

	"processor", "CPU",
)

// displayName returns a figure name or description from a raw file as the report shows it.
func displayName(recorded string) string { return displayNames.Replace(recorded) }
