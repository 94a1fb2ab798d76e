package mutants

// historyOrderMutants break the order of the histories with and without per_topic.
var historyOrderMutants = []mutant{
	{
		"broker/history/store.go",
		"at, date = f.Date/1e3, f.Date",
		"date = 0",
		"history-order: events are misordered by dates of arrival",
	},
	{
		"internal/route/historyclock.go",
		"date = latest + 1",
		"date = latest",
		"history-order: a burst is misordered by equal dates",
	},
	{
		"internal/cluster/pertopic/clock.go",
		"\tc.lastTimestamp = max(c.timeAt(now), c.lastTimestamp+1)\n",
		"\tc.lastTimestamp = max(c.timeAt(now)/1e6*1e6, c.lastTimestamp+1)\n",
		"histories: events are misordered by stale timestamps",
	},
	{
		"internal/cluster/pertopic/marks.go",
		"\tif p.timestamp != q.timestamp {\n",
		"\tif p.timestamp/1e4 != q.timestamp/1e4 {\n",
		"histories: a burst is misordered by coarse timestamps",
	},
}
