package report

// The scenarios of the main tables.
const (
	ownerScenario      = "A4"
	noMajorityScenario = "A5"
	leaderScenario     = "A6"
	frozenScenario     = "A7"
	farScenario        = "C3"
	nearScenario       = "C5"
	capacityScenario   = "C4"
)

// section is a table with a title, and the name of its block in the manual.
type section struct {
	Block, Title string
	Sheet        *Sheet
}

var ownerItems = []item{
	{
		label:  "the majority grants the procedure again after",
		id:     ownerScenario,
		figure: "procedure granted again after",
	},
	{label: "both owners answer calls for", id: ownerScenario, figure: "both owners answer"},
	{label: "of that, after the partition has ended", id: ownerScenario, figure: "both owners answer after the heal"},
	{label: "the majority's calls fail for", id: ownerScenario, figure: "other side: call outage"},
	{label: "the minority's calls fail for", id: ownerScenario, figure: "owner side: call outage"},
	{
		label:  "a new procedure is granted on both sides (1: yes)",
		id:     ownerScenario,
		figure: "new procedure granted on both sides",
	},
}

var minorityItems = []item{
	{label: "SUBSCRIBE accepted", id: ownerScenario, figure: "owner side: SUBSCRIBE accepted"},
	{label: "median time until SUBSCRIBED", id: ownerScenario, figure: "owner side: SUBSCRIBE accepted p50"},
	{label: "longest time until SUBSCRIBED", id: ownerScenario, figure: "owner side: SUBSCRIBE accepted max"},
	{label: "SUBSCRIBE gets an error", id: ownerScenario, figure: "owner side: SUBSCRIBE error"},
	{label: "SUBSCRIBE times out", id: ownerScenario, figure: "owner side: SUBSCRIBE timeout"},
	{label: "median time until the error", id: ownerScenario, figure: "owner side: SUBSCRIBE error p50"},
	{label: "longest time until the error", id: ownerScenario, figure: "owner side: SUBSCRIBE error max"},
	{
		label:  "existing subscriptions: own side's events within 1 s",
		id:     ownerScenario,
		figure: "owner side: events same side, within 1 s",
	},
	{
		label:  "existing subscriptions: other side's events within 1 s",
		id:     ownerScenario,
		figure: "owner side: events across, within 1 s",
	},
	{
		label:  "existing subscriptions: other side's events by the end of the run",
		id:     ownerScenario,
		figure: "owner side: events across, by the end",
	},
}

var otherFaultItems = []item{
	{label: "no majority: SUBSCRIBE accepted", id: noMajorityScenario, figure: "owner side: SUBSCRIBE accepted"},
	{
		label:  "no majority: calls on the owner's side fail for",
		id:     noMajorityScenario,
		figure: "owner side: call outage",
	},
	{label: "no majority: calls on the other side fail for", id: noMajorityScenario, figure: "other side: call outage"},
	{label: "no majority: both owners answer calls for", id: noMajorityScenario, figure: "both owners answer"},
	{label: "leader isolated: SUBSCRIBE accepted", id: leaderScenario, figure: "other side: SUBSCRIBE accepted"},
	{label: "leader isolated: slowest SUBSCRIBE", id: leaderScenario, figure: "other side: SUBSCRIBE accepted max"},
	{label: "leader isolated: slowest REGISTER", id: leaderScenario, figure: "other side: REGISTER accepted max"},
	{label: "leader isolated: calls fail for", id: leaderScenario, figure: "other side: call outage"},
	{label: "leader frozen: slowest SUBSCRIBE", id: frozenScenario, figure: "SUBSCRIBE accepted max"},
	{
		label:  "leader frozen: slowest SUBSCRIBE with `keep`",
		id:     frozenScenario,
		figure: "SUBSCRIBE with keep accepted max",
	},
}

// latencyItems returns the rows for a scenario that measures the latency of SUBSCRIBE.
func latencyItems(id string) []item {
	return []item{
		{label: "plain: median time until SUBSCRIBED", id: id, figure: "plain: SUBSCRIBED p50"},
		{label: "plain: the same on the leader", id: id, figure: "plain: SUBSCRIBED p50 on the leader"},
		{label: "plain: events missed right afterwards", id: id, figure: "plain: missed right after SUBSCRIBED"},
		{label: "`x_barrier`: median time until SUBSCRIBED", id: id, figure: "barrier: SUBSCRIBED p50"},
		{label: "`x_barrier`: the same on the leader", id: id, figure: "barrier: SUBSCRIBED p50 on the leader"},
		{
			label:  "`x_barrier`: events missed right afterwards",
			id:     id,
			figure: "barrier: missed right after SUBSCRIBED",
		},
	}
}

// summary returns the main tables. Those of scenarios that have not run are empty.
func (b *Book) summary() []section {
	return []section{
		{
			"raft-owner", "The owner of a procedure is in the minority",
			b.sheet("2/3 split, owner in the minority", ownerItems),
		},
		{"raft-minority", "Clients of the minority", b.sheet("on the minority side", minorityItems)},
		{"raft-faults", "No majority, and no leader", b.sheet("other faults", otherFaultItems)},
		{"raft-slow", "A slow node", b.slowNode(true)},
		{"raft-slow-variants", "A slow node, with the other Raft variants", b.slowNode(false)},
		{"raft-near", "SUBSCRIBE latency, near nodes", b.sheet("10 ms RTT between nodes", latencyItems(nearScenario))},
		{"raft-latency", "SUBSCRIBE latency, far nodes", b.sheet("80 ms RTT between nodes", latencyItems(farScenario))},
		{"raft-capacity", "Capacity for session churn", b.capacity()},
		{"raft-paper", "Scenarios of the 2019 paper", b.paper()},
	}
}
