package pertopic

// ScanTopics visits those topics of a realm that have unexpired events on this node. It examines at
// most count topics, and returns the position for the next call, or 0 at the end. The first
// position is math.MaxInt. If topics are removed between the calls, others may be visited twice.
func (h *Histories) ScanTopics(realm string, position, count int, visit func(topic string)) (next int) {
	position = min(position, h.store.Len())
	next = max(position-count, 0)

	wall := h.host.WallMillis()
	for _, t := range h.store.topicList[next:position] {
		if t.realm.name == realm && len(t.records) > 0 && !IsExpired(t.records[len(t.records)-1], t.limits, wall) {
			visit(t.name)
		}
	}
	return next
}

// Coverage reports whether the reachable nodes hold all events of a realm. If not, it returns the
// nodes that are known to be absent.
func (h *Histories) Coverage(realm string) (isComplete bool, absent []string) {
	if len(h.policy.TopicHistories(realm)) == 0 {
		return true, nil
	}

	census := h.Roll().NodeSummary()
	knowsCluster := h.Roll().KnowsOtherNodes() || !h.host.NoSeedHasResponded()
	if knowsCluster && census.HasAllEvents(h.policy.Durable(realm)) && !census.AwaitsJoiningNode {
		return true, nil
	}
	return false, census.AbsentNodes
}
