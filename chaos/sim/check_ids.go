package sim

// checkUniqueIDs checks that a node never assigns one id to two subscriptions or registrations.
// Nodes derive ids without coordination, and some runs use ids with few bits to provoke collisions.
func (t *tablesChecker) checkUniqueIDs(p *process) {
	ownerByID := map[uint64]string{}
	recordID := func(id uint64, description string) {
		if was, taken := ownerByID[id]; taken {
			t.world.reportViolation("%v gives id %d to %s and to %s", p, id, was, description)
		}
		ownerByID[id] = description
	}

	for _, realm := range simRealms {
		s := p.simNode.Realm(realm)
		for e := range s.Broker.All {
			recordID(e.ID, e.Topic)
		}
		for x := range s.Dealer.All {
			recordID(x.ID, x.Procedure)
		}
	}
}
