package tables

// Tests use these methods to check the state of a whole node.

// Pending counts the changes that wait for the Replicator.
func (t *Tables) Pending() int { return len(t.changesInFlight) }

// IDs returns the number of subscription and registration ids in use.
func (t *Tables) IDs() int { return t.subscriptionsByID.Len() + len(t.registrationsByID) }

// Empty reports whether the directory holds no state of any local or remote session, and has seen
// no collision of session ids.
func (d *Directory) Empty() bool {
	remainingEntries := d.Len() + len(d.sessionByProposalID) + len(d.retainTestamentCounts)
	for i := range d.sessionsByNode {
		remainingEntries += len(d.sessionsByNode[i].testaments)
	}
	for i := range d.sessionsByRealm {
		remainingEntries += len(d.sessionsByRealm[i].clientDetailsByID)
	}
	return remainingEntries == 0 && d.sessionIDCollisions == 0
}
