package mutants

// roomMutants break volatile events, and the positions of a room with many writers.
var roomMutants = []mutant{
	{
		"broker/publish.go",
		"len(to.keptSubscriptionKeys) > 0 && !f.IsVolatile() {",
		"len(to.keptSubscriptionKeys) > 0 {",
		"rooms: a volatile event is replayed",
	},
	{
		"broker/eventstore/position_packed.go",
		"if visited <= listedCount ||",
		"if visited <= sequenceCount ||",
		"rooms: a position lacks its packed streams",
	},
}
