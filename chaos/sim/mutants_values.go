package sim

// valueMutants break the corrections of retained values.
var valueMutants = []mutant{
	{
		"internal/router/worker/retained_corrections.go",
		"return x.follower != nil || x.isRepair()",
		"return (x.follower != nil && !x.last.isLive) || x.isRepair()",
		"values: a subscriber keeps the value that has lost",
	},
	{
		"internal/router/worker/retained_corrections.go",
		"case x.stored.ID == x.last.id && !x.last.isPartial:",
		"case x.stored.ID == x.last.id && !x.last.isLive:",
		"values: a correction repeats the subscriber's value",
	},
	{
		"internal/router/worker/retained_corrections.go",
		"\tif !x.last.isLive || hasLost ||",
		"\tif x.last.isLive || hasLost ||",
		"values: a correction goes back while the table lags",
	},
	{
		"internal/router/worker/retained_resume.go",
		"last.isLive && !hasWon(last) {",
		"!last.isLive && !hasWon(last) {",
		"values: a position omits the value that has lost",
	},
	{
		"internal/store/eventstore/resume.go",
		"orderOfFirstReportedEvent + SeenOrder(i)",
		"orderOfFirstReportedEvent + SeenOrder(len(seen)-i)",
		"values: a resume reverses the seen values",
	},
}
