package compare

import "kleeblatt/internal/wamp"

var (
	// spreadPairs and spreadCalls give each of 24 loops four senders and four receivers.
	spreadPairs = pairs(96, 16)
	spreadCalls = rpc(96, 96, 16)
	spreadKept  = spreadPairs.with(func(l *load) { l.Keep = true })
)

// experiments are the rows of the real-traffic table, in order.
var experiments = []experiment{
	{measure: (*trial).handshakeStorm, figures: []figure{{what: "event delay while 2,000 TLS handshakes arrive", unit: " ms", goal: 100}}},
	{measure: (*trial).reconnectStorm, figures: []figure{
		{what: "5,000 TLS clients reconnect: failed calls across nodes", unit: " %"},
		{what: "5,000 TLS clients reconnect: dropped clients"},
		{what: "5,000 TLS clients reconnect: false partition alarms"},
		{what: "5,000 TLS clients reconnect: time until all have joined", unit: " s", goal: noGoal},
	}},
	busiestLoop("pairs, plain", spreadPairs, false),
	busiestLoop("pairs, TLS", spreadPairs, true),
	busiestLoop("calls, plain", spreadCalls, false),
	busiestLoop("calls, TLS", spreadCalls, true),
	busiestLoop("kept topics, plain", spreadKept, false),
	busiestLoop("kept topics, TLS", spreadKept, true),
	{measure: (*trial).manyWorkers, figures: []figure{{what: "cost of a message between pairs, 8 workers relative to 1", goal: 1.4}}},
	{measure: (*trial).callsAcrossNodes, figures: []figure{{what: "calls across nodes, relative to one node", goal: 0.6, least: true}}},
	{measure: (*trial).tenantGrowth, figures: []figure{{what: "memory per tenant user, 6,000 relative to 1,500", goal: 1.3}}},
	{measure: (*trial).calleeGrowth, figures: []figure{{what: "CPU time per callee, 8,000 relative to 2,000", goal: 1.3}}},
	{measure: (*trial).manyTenants, figures: []figure{
		{what: "10,000 users in 1,000 realms: peak memory", unit: " MB", goal: 200},
		{what: "10,000 users in 1,000 realms: startup time", unit: " s", goal: 2},
	}},
	{measure: (*trial).calleesLeave, figures: []figure{
		{what: "5,000 callees leave: longest loop iteration", unit: " ms", goal: 20},
		{what: "5,000 callees leave: delay of an event behind all of them", unit: " ms", goal: noGoal},
	}},
	{measure: (*trial).largePeer, once: true, figures: []figure{
		{what: "event delay while a node with 1M subscriptions joins", unit: " ms", goal: 20},
		{what: "event delay while a node with 1M subscriptions dies", unit: " ms", goal: 20},
		{what: "live memory per distinct subscription", unit: " B", goal: 300},
	}},
	documents("1 KB of JSON table rows", 0.6, rows1KB, wamp.JSON),
	documents("10 KB of JSON table rows", 0.45, rows10KB, wamp.JSON),
	documents("1 KB converted from JSON to MessagePack", 0.35, rows1KB, wamp.MsgPack),
	{measure: (*trial).idleAfterLargeMessage, once: true, figures: []figure{{what: "memory per idle TLS session after one 100 KB message", unit: " KB", goal: 14}}},
	{measure: (*trial).javaScript, figures: []figure{{what: "JavaScript client's CPU time to receive 10 KB, relative to autobahn-js", goal: 1}}},
}
