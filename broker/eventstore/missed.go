package eventstore

import "strings"

// A process outside the cluster can take events from the PostgreSQL relay's queue. No source has
// numbered those, so the host reports their loss.

// distrustedPositions holds, by realm and issuing incarnation, the time up to which positions may
// skip such events.
type distrustedPositions map[string]map[uint64]int64

func (d distrustedPositions) covers(signatureScope string, issuer uint64, issuedAt int64) bool {
	realm, _, _ := strings.Cut(signatureScope, "\x00")
	until, found := d[realm][issuer]
	return found && issuedAt <= until
}

// DistrustPositions makes a resume report a gap if its position is from one of the given
// incarnations, and was issued by the given time. It replaces the realm's earlier map, and does not
// modify the new one.
func (s *Store) DistrustPositions(realm string, untilByIssuer map[uint64]int64) {
	if s.distrusted == nil {
		s.distrusted = distrustedPositions{}
	}
	s.distrusted[realm] = untilByIssuer
}

// ReportMissedEvents sends a gap notice for all subscriptions.
func (r *SessionReader) ReportMissedEvents(now int64) {
	r.store.now = now
	r.addGapToAll(GapStartUnconfirmed, "")
	r.schedulePosition(0)
}

// OwnNodeID returns the id under which the roster's node issues positions.
func (r *Roster) OwnNodeID() uint64 { return r.nodeRecords[0].ID }
