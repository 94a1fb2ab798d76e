package ledger

import (
	"time"

	"kleeblatt/chaos/lab/receipt"
)

// Audit counts the outcomes of the publications, and the ways in which the subscribers' view
// differs from them.
type Audit struct {
	Acknowledged int `json:"acknowledged"`
	Refused      int `json:"refused"`
	Unknown      int `json:"unknown"`
	Deliveries   int `json:"deliveries"`

	// Expected counts the acknowledged events that at least one subscriber had to receive.
	Expected int `json:"expected"`
	// Lost counts the expected events that at least one subscriber did not receive, with or without
	// a notice.
	Lost int `json:"lost"`
	// LostSilently counts the lost events for which such a subscriber got no notice after the event
	// was due.
	LostSilently int `json:"lost_silently"`
	// FirstLost is when the first of the lost events was acknowledged.
	FirstLost time.Duration `json:"first_lost_ns,omitempty"`

	// Duplicates counts the deliveries of an event that the subscriber already had.
	Duplicates int `json:"duplicates"`
	// OutOfOrder counts the acknowledged events that a subscriber got after a later event of the
	// same publisher.
	OutOfOrder int `json:"out_of_order"`
	// OrderConflicts counts the deliveries whose order contradicts the order that
	// the first subscriber saw.
	OrderConflicts int `json:"order_conflicts"`
	// RefusedDelivered counts the deliveries of refused events.
	RefusedDelivered int `json:"refused_delivered"`
	// Unexpected counts the deliveries of events that none of the subscriber's publishers has
	// published.
	Unexpected int `json:"unexpected"`

	// Notices counts the gap notices by reason.
	Notices map[string]int `json:"notices,omitempty"`
}

// entry is the state of one publication during an audit.
type entry struct {
	rank         int32 // its position in the first subscriber's order, from 1; 0 if that subscriber lacks it
	expected     bool
	lost         bool
	lostSilently bool
}

type auditor struct {
	Audit
	publications [][]Publication // by publisher and sequence number
	entries      [][]entry       // likewise
}

// Audit checks the record. An event whose publication is still in flight counts as unexpected.
func (l *Ledger) Audit() Audit {
	var a auditor
	for _, p := range l.publishers {
		publications := p.snapshot()
		a.publications = append(a.publications, publications)
		a.entries = append(a.entries, make([]entry, len(publications)))
	}
	for i, s := range l.subscribers {
		deliveries, notices := s.snapshot()
		received := a.checkDeliveries(i == 0, s, deliveries)
		a.checkLosses(s, received, a.countNotices(notices))
	}
	for publisher, publications := range a.publications {
		for sequence, publication := range publications {
			a.count(publication, a.entries[publisher][sequence])
		}
	}
	return a.Audit
}

// checkDeliveries returns the events that a subscriber has received, by publisher.
func (a *auditor) checkDeliveries(isFirst bool, s *Subscriber, deliveries []delivery) map[int32]*receipt.Log {
	received := make(map[int32]*receipt.Log, len(s.publishers))
	for _, p := range s.publishers {
		received[p.index] = new(receipt.Log)
	}
	var highestRank int32
	a.Deliveries += len(deliveries)
	for position, d := range deliveries {
		events, followed := received[d.id.Publisher]
		if !followed || d.id.Sequence < 0 || int(d.id.Sequence) >= len(a.entries[d.id.Publisher]) {
			a.Unexpected++
			continue
		}
		arrival := events.Take(int(d.id.Sequence))
		if arrival == receipt.Duplicate {
			a.Duplicates++
			continue
		}

		// A publication with an unknown outcome may take effect at any later time, so it cannot be
		// out of order.
		outcome := a.publications[d.id.Publisher][d.id.Sequence].Outcome
		if outcome == Acknowledged && arrival == receipt.Late {
			a.OutOfOrder++
		}
		if outcome == Refused {
			a.RefusedDelivered++
		}

		e := &a.entries[d.id.Publisher][d.id.Sequence]
		if isFirst {
			e.rank = int32(position + 1)
		}
		if e.rank != 0 && e.rank < highestRank {
			a.OrderConflicts++
		}
		highestRank = max(highestRank, e.rank)
	}
	return received
}

// countNotices returns the time of the last notice that announces a loss, or -1.
func (a *auditor) countNotices(notices []notice) time.Duration {
	last := time.Duration(-1)
	for _, n := range notices {
		if a.Notices == nil {
			a.Notices = map[string]int{}
		}
		a.Notices[n.reason]++
		if !n.complete {
			last = max(last, n.at)
		}
	}
	return last
}

func (a *auditor) checkLosses(s *Subscriber, received map[int32]*receipt.Log, lastNotice time.Duration) {
	for _, p := range s.publishers {
		for sequence, publication := range a.publications[p.index] {
			if publication.Outcome != Acknowledged || !s.expected.contains(publication.Due) {
				continue
			}
			e := &a.entries[p.index][sequence]
			e.expected = true
			if received[p.index].Has(sequence) {
				continue
			}
			e.lost = true
			if lastNotice < publication.Due {
				e.lostSilently = true
			}
		}
	}
}

func (a *auditor) count(publication Publication, e entry) {
	switch publication.Outcome {
	case Acknowledged:
		a.Acknowledged++
	case Refused:
		a.Refused++
	case Unknown:
		a.Unknown++
	}
	if e.expected {
		a.Expected++
	}
	if e.lost {
		if a.Lost == 0 || publication.Done < a.FirstLost {
			a.FirstLost = publication.Done
		}
		a.Lost++
	}
	if e.lostSilently {
		a.LostSilently++
	}
}
