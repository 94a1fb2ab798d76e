package compare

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
