package mutants

import "slices"

// mutant is a known bug: one small change within a function, which a run of the simulator or a
// named test must detect.
type mutant struct {
	file            string // relative to the module's root
	originalText    string // the original text, which must occur exactly once
	replacementText string // its replacement
	bugDescription  string // its prefix selects the runs, see searchPlan
}

// mutants lists the known bugs. A test checks that each can still be planted.
var mutants = slices.Concat(routingMutants, deliveryMutants, operationMutants, listMutants, causalityMutants,
	replayMutants, roomMutants, historyOrderMutants, orphanMutants, valueMutants, lostEventMutants, loneCommitMutants,
	minorityMutants, backendMutants, repeatMutants)
