package mutants

// minorityMutants break the repeats of acknowledged publications, and the move out of a minority.
var minorityMutants = []mutant{
	{
		"internal/client/resume/repeats.go",
		"if slices.ContainsFunc(nodes, mayBeMissing) {",
		"if slices.ContainsFunc(nodes[:0], mayBeMissing) {",
		"minority: a publisher repeats nothing",
	},
	{
		"internal/cluster/minority.go",
		"\tcase lost > reach:\n\t\tm.endsAt = 0\n",
		"\tcase lost > reach && m.lastReplacedAt == 0:\n\t\tm.lastReplacedAt = now\n",
		"minority: a node withdraws its notice early, so that its former sessions end",
	},
	{
		"chaos/sim/minority_user.go",
		"\t\tif us.isOpen() {\n\t\t\tus.conn.send(codec.AppendYield(",
		"\t\tif us.isOpen() && !us.isFormer() {\n\t\t\tus.conn.send(codec.AppendYield(",
		"minority: a callee that has moved stops serving its old node",
	},
	{
		"dealer/call.go",
		"c.HasFallback = o.Fallback",
		"c.HasFallback = o.Fallback && false",
		"minority: a caller that has moved cannot fall back to its old session",
	},
	{
		"internal/cluster/minority.go",
		"\tif m.reach != 0 {\n\t\tc.tables.KeepReplacedCallees(",
		"\tif m.reach < 0 {\n\t\tc.tables.KeepReplacedCallees(",
		"minority: a callee that has moved is revoked before all links have returned",
	},
	{
		"broker/eventstore/predecessors.go",
		"mayReturn := s.mayReturnSoon(f)",
		"mayReturn := s.mayReturnSoon(nil)",
		"minority: the first link that returns overtakes the others",
	},
	{
		"broker/publish_late.go",
		"route.VersionBefore(version, min(o.Repeat, maxRepeatMillis))",
		"route.VersionBefore(version, 0)",
		"minority: a repeat replaces a later retained value",
	},
	{
		"internal/route/wire/sequence.go",
		"stored.Older = repeatInHistory",
		"stored.Older = 0",
		"minority: a repeat displaces an event of a history",
	},
	{
		"internal/cluster/minority.go",
		"\tp.sendReplacedSessions(m.replacedSessions)\n",
		"\tp.sendReplacedSessions(nil)\n",
		"minority: a third side publishes the testament of a user that has moved",
	},
}
