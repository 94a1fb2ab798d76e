package mutants

// repeatMutants let a repeat reach a subscriber that must not get it, or withhold one that is owed.
var repeatMutants = []mutant{
	{
		"broker/eventstore/repeats_copies.go",
		"if isOriginalBefore(sub.startedAt, repeatedAt, age) {",
		"if isOriginalBefore(0, repeatedAt, age) {",
		"minority: a repeat reaches a later subscription",
	},
	{
		"broker/eventstore/repeats_start.go",
		"return isOriginalBefore(at, now, a.originalAgeMillis)",
		"return isOriginalBefore(min(at, 0), now, a.originalAgeMillis)",
		"a repeat reaches a later ordinary subscription",
	},
	{
		"broker/eventstore/position.go",
		"markers := r.appendStartMarkers(buffer[:0])",
		"markers := buffer[:0]",
		"a repeat reaches a later subscription that has resumed",
	},
	{
		"broker/eventstore/position_starts.go",
		"return min(o.Started+p.issuerUptime, s.now) - maxStatusTransit - drift, true",
		"return s.now - maxStatusTransit - drift, true",
		"a subscriber misses the repeat of an event from its absence",
	},
	{
		"broker/history_schedule_start.go",
		"b.recordPastRead(slot, q.ID)",
		"b.recordPastRead(slot, 0)",
		"a reader of a history misses a repeat",
	},
	{
		"broker/eventstore/repeats_copies.go",
		"return r.hasPassed(sub, source, number)",
		"return r.hasPassed(sub, source, min(number, 0))",
		"a repeat reaches a subscriber that has forgotten its publisher",
	},
	{
		"broker/eventstore/repeats_copies.go",
		"return copies.repeats.contains(o.N)",
		"return copies.repeats.contains(0)",
		"an original follows its repeat if the subscriber has forgotten the publisher",
	},
}
