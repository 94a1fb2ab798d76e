package sim

// manyWorkerHooks gives most nodes about as many workers as a link can have lanes, which is 12.
func manyWorkerHooks(w *World) featureHooks {
	return featureHooks{adjustParams: func(d *runParams) {
		for i := range d.workerCountBySite {
			if w.withProbability(0.8) {
				d.workerCountBySite[i] = 8 + w.random.IntN(7)
			}
		}
	}}
}
