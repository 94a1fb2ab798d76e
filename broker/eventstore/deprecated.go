package eventstore

// KeepBytes returns the approximate memory of the kept subscriptions, without their buffers. It
// visits each of them.
//
// Deprecated: Use [RosterConfig.ChargeMemory], which reports the same memory by realm.
func (r *Roster) KeepBytes() int {
	bytes := 0
	for x := range r.keptSubscriptions.mutableTopics.byKey.All {
		s := x.subscription()
		bytes += s.memoryBytes()
		if x.subscribers.resumeGracePeriod != nil {
			bytes += resumeGracePeriodOverheadBytes
		}
	}
	return bytes
}
