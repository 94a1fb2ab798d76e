package worker

// The worker has no clock to measure its work. Its owner does that, with these functions and
// FxReadAccepted.

// RunningReads returns the number of history reads that wait for their events.
func (w *Worker) RunningReads() int { return len(w.eventRecovery.readScheduler.runningByCallID) }

// IsRunningRead reports whether the token of an InQueryResponse belongs to a history read.
func (w *Worker) IsRunningRead(token uint64) bool {
	return w.eventRecovery.readScheduler.runningByCallID[token] != nil
}

// OpenInvocations returns the number of invocations to which the worker's callees have not
// responded yet.
func (w *Worker) OpenInvocations() int {
	return w.openInvocations.Len() - w.openInvocations.Abandoned()
}
