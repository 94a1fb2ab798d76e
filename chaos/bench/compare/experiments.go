package compare

import "kleeblatt/internal/wamp"

var (
	// spreadPairs and spreadCalls give each of 24 loops four senders and four receivers.
	spreadPairs = pairs(96, 16)
	spreadCalls = rpc(96, 96, 16)
	spreadKept  = spreadPairs.with(func(l *load) { l.Keep = true })
)

// overheadExperiments measure the costs other than routing messages.
var overheadExperiments = []experiment{
	{measure: idleNodes(20), rounds: 1, figures: []figure{{"CPU use of an idle node, 20 nodes", " %"}}},
	{
		measure: idleSessions(program{name: "plain"}, 10_000),
		rounds:  1,
		figures: []figure{{"memory per idle session with a subscription, 10,000 sessions", " KB"}},
	},
	{
		measure: idleSessions(overTLS, 3_000),
		rounds:  1,
		figures: []figure{{"memory per idle TLS session, 3,000 sessions", " KB"}},
	},
	{
		measure: (*trial).sessionChurn,
		rounds:  3,
		figures: []figure{{"session churn per CPU second, 7 nodes relative to 1", ""}},
	},
	{
		measure: (*trial).joinTime,
		rounds:  3,
		figures: []figure{{"time to join a cluster with 200,000 subscriptions", " s"}},
	},
	{measure: (*trial).manyTenants, rounds: 3, figures: []figure{
		{"10,000 users in 1,000 realms: peak memory", " MB"},
		{"10,000 users in 1,000 realms: startup time", " s"},
	}},
}

// stressExperiments measure how much bursts of other work disturb the traffic.
var stressExperiments = []experiment{
	{
		measure: (*trial).handshakeStorm,
		rounds:  3,
		figures: []figure{{"event delay while 2,000 TLS handshakes arrive", " ms"}},
	},
	{measure: (*trial).reconnectStorm, rounds: 3, figures: []figure{
		{"5,000 TLS clients reconnect: failed calls across nodes", " %"},
		{"5,000 TLS clients reconnect: dropped clients", ""},
		{"5,000 TLS clients reconnect: false partition alarms", ""},
		{"5,000 TLS clients reconnect: time until all have joined", " s"},
	}},
	{measure: (*trial).largePeer, rounds: 1, figures: []figure{
		{"event delay while a node with 1M subscriptions joins", " ms"},
		{"event delay while a node with 1M subscriptions dies", " ms"},
		{"live memory per distinct subscription", " B"},
	}},
}

var diagnosticExperiments = []experiment{
	busiestLoop("pairs, plain", spreadPairs, false),
	busiestLoop("pairs, TLS", spreadPairs, true),
	busiestLoop("calls, plain", spreadCalls, false),
	busiestLoop("calls, TLS", spreadCalls, true),
	busiestLoop("kept topics, plain", spreadKept, false),
	busiestLoop("kept topics, TLS", spreadKept, true),
	{
		measure: (*trial).manyWorkers,
		figures: []figure{{"cost of a message between pairs, 8 workers relative to 1", ""}},
	},
	{
		measure: (*trial).manyPatterns,
		rounds:  3,
		figures: []figure{{"publish throughput with 150,000 patterns, relative to none", ""}},
	},
	{measure: (*trial).tenantGrowth, figures: []figure{{"memory per tenant user, 6,000 relative to 1,500", ""}}},
	{measure: (*trial).calleeGrowth, figures: []figure{{"CPU time per callee, 8,000 relative to 2,000", ""}}},
	{measure: (*trial).calleesLeave, figures: []figure{
		{"5,000 callees leave: longest loop iteration", " ms"},
		{"5,000 callees leave: delay of an event behind all of them", " ms"},
	}},
	documents("1 KB of JSON table rows", rows1KB, wamp.JSON),
	documents("10 KB of JSON table rows", rows10KB, wamp.JSON),
	documents("1 KB converted from JSON to MessagePack", rows1KB, wamp.MsgPack),
	{
		measure: (*trial).idleAfterLargeMessage,
		rounds:  1,
		figures: []figure{{"memory per idle TLS session after one 100 KB message", " KB"}},
	},
	{
		measure: (*trial).javaScript,
		figures: []figure{{"JavaScript client's CPU time to receive 10 KB, relative to autobahn-js", ""}},
	},
}
