package report

import (
	"fmt"
	"slices"
)

// The scenarios with a slow node.
const (
	slowFollowerScenario = "A8"
	slowLeaderScenario   = "A9"
)

// mainSlowSystems are those of the manual's table. The figures page has the others.
var mainSlowSystems = []string{"gossip", "gossip-barrier-off", "raft-etcd", "raft-etcd-1s"}

var slowColumns = []struct{ label, figure string }{
	{"SUBSCRIBE p50 (ms)", "SUBSCRIBE p50"},
	{"slowest (ms)", "SUBSCRIBE max"},
	{"REGISTER p50 (ms)", "REGISTER p50"},
	{"awaited requests per second", "awaited requests per second"},
	{"failed requests (%)", "requests failed"},
	{"events missed from a healthy node (%)", "events from a healthy node missed"},
	{"from the slow node (%)", "events from the slow node missed"},
}

// slowNode returns a sheet with a row for each system and role of the slow node. If a slow leader
// was deposed, a further row has the rest of those runs.
func (b *Book) slowNode(wantsMainSystems bool) *Sheet {
	s := &Sheet{Head: []string{"system, and its slow node"}}
	for _, column := range slowColumns {
		s.Head = append(s.Head, column.label)
	}

	for _, id := range []string{slowFollowerScenario, slowLeaderScenario} {
		for _, c := range b.cells(item{id: id, figure: "requests failed"}) {
			if slices.Contains(mainSlowSystems, c.System) == wantsMainSystems {
				s.Rows = append(s.Rows, slowRows(c, id == slowLeaderScenario)...)
			}
		}
	}
	return s
}

func slowRows(c *Cell, isLeader bool) [][]string {
	_, hasLeader := c.Value("changes of the leader")
	deposed, isDeposed := c.Value("leader deposed after")

	row := func(label, prefix string) []string {
		cells := []string{label}
		for _, column := range slowColumns {
			v, ok := c.Value(prefix + column.figure)
			if !ok {
				cells = append(cells, absent)
				continue
			}

			if prefix != "" {
				v.Of = deposed.Runs // the label has the number of runs
			}
			cells = append(cells, v.String())
		}
		return cells
	}

	switch {
	case !hasLeader:
		return [][]string{row(c.System, "")}
	case !isLeader:
		return [][]string{row(c.System+", follower", "")}
	case !isDeposed:
		return [][]string{row(c.System+", leader, never deposed", "")}
	}
	return [][]string{
		row(c.System+", leader", ""),
		row(fmt.Sprintf("the same once deposed, from second %v", deposed), "new leader: "),
	}
}
