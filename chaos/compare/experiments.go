package compare

var (
	// spreadPairs and spreadCalls give each of 24 loops four senders and four receivers.
	spreadPairs = pairs(96, 16)
	spreadCalls = rpc(96, 96, 16)
	spreadKept  = spreadPairs.with(func(l *load) { l.Keep = true })
)

// experiments are the rows of the real-traffic table, in order.
var experiments = []experiment{
	busiestLoop("pairs, plain", spreadPairs, false),
	busiestLoop("pairs, TLS", spreadPairs, true),
	busiestLoop("calls, plain", spreadCalls, false),
	busiestLoop("calls, TLS", spreadCalls, true),
	busiestLoop("kept topics, plain", spreadKept, false),
	busiestLoop("kept topics, TLS", spreadKept, true),
	{figures: []figure{{what: "cost of a message between pairs, 8 workers relative to 1", goal: 1.4}}, measure: (*trial).manyWorkers},
	{figures: []figure{{what: "calls across nodes, relative to one node", goal: 0.6, least: true}}, measure: (*trial).callsAcrossNodes},
}
