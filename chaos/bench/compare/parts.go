package compare

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// part is a table of results, which can be measured and resumed on its own.
type part struct {
	name    string
	measure func(*run, context.Context) error
	table   func([]Result) string
	// contests compare two binaries on the part's workloads, for Options.Against.
	contests []contest
}

// pageParts are the parts of docs/internals/performance.md, in order.
var pageParts = []part{
	{appName, (*run).measureApp, appTables, appContests()},
	{capacityName, (*run).measureCapacity, capacityTables, nil},
	{connectionsName, (*run).measureConnections, connectionsTable, connectionsContests()},
	againstRivals.part("node"),
	againstOneNode.part("cluster"),
	{"workers", againstOneWorker.measure, againstOneWorker.text, nil},
	againstMsgPack.part("transports"),
	againstPlain.part("recovery"),
	{"latency", pacedRooms.measure, pacedRooms.latencyText, pacedRooms.contests(pacedRooms.programs)},
	{roomsName, (*run).measureRooms, roomsTable, roomsContests()},
	experimentPart("overhead", "overhead", overheadExperiments),
	experimentPart("stress", "measurement", stressExperiments),
	experimentPart("streams", "streams and outboxes", streamExperiments),
}

// otherParts run only if they are named.
var otherParts = []part{againstRivalCluster.part("three")}

// selectedParts returns the parts that the options ask for.
func (o *Options) selectedParts() ([]part, error) {
	wanted := map[string]bool{"node": len(o.Parts) == 0}
	parts := slices.Concat(pageParts, otherParts)
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	for _, name := range o.Parts {
		switch {
		case name == "all":
			for _, p := range pageParts {
				wanted[p.name] = true
			}
		case slices.Contains(names, name):
			wanted[name] = true
		default:
			return nil, fmt.Errorf("unknown part %q: use all, %s", name, strings.Join(names, ", "))
		}
	}
	return slices.DeleteFunc(parts, func(p part) bool { return !wanted[p.name] }), nil
}
