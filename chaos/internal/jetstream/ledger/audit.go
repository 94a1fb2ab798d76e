package ledger

import "time"

// Audit counts the outcomes of the publications, and the ways in which the subscribers' view differs from them.
type Audit struct {
	Acknowledged int `json:"acknowledged"`
	Refused      int `json:"refused"`
	Unknown      int `json:"unknown"`
	Deliveries   int `json:"deliveries"`

	// Expected counts the acknowledged events that at least one subscriber had to receive.
	Expected int `json:"expected"`
	// Lost counts the expected events that at least one subscriber did not receive, with or without a notice.
	Lost int `json:"lost"`
	// LostSilently counts the lost events for which such a subscriber got no notice after the event was due.
	LostSilently int `json:"lost_silently"`
	// FirstLost is when the first of the lost events was acknowledged.
	FirstLost time.Duration `json:"first_lost_ns,omitempty"`

	// Duplicates counts the deliveries of an event that the subscriber already had.
	Duplicates int `json:"duplicates"`
	// OutOfOrder counts the acknowledged events that a subscriber got after a later event of the same publisher.
	OutOfOrder int `json:"out_of_order"`
	// OrderConflicts counts the deliveries whose order contradicts the order that
	// the first subscriber saw.
	OrderConflicts int `json:"order_conflicts"`
	// RefusedDelivered counts the deliveries of refused events.
	RefusedDelivered int `json:"refused_delivered"`
	// Unexpected counts the deliveries of events that none of the subscriber's publishers has published.
	Unexpected int `json:"unexpected"`

	// Notices counts the gap notices by reason.
	Notices map[string]int `json:"notices,omitempty"`
}

// entry is the state of one publication during an audit. Subscribers are numbered from 1, so 0 means none.
type entry struct {
	receivedBy   int32 // the last subscriber that has received it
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
		a.checkDeliveries(int32(i+1), s, deliveries)
		a.checkLosses(int32(i+1), s, a.countNotices(notices))
	}
	for publisher, publications := range a.publications {
		for sequence, publication := range publications {
			a.count(publication, a.entries[publisher][sequence])
		}
	}
	return a.Audit
}

func (a *auditor) checkDeliveries(number int32, s *Subscriber, deliveries []delivery) {
	latest := make(map[int32]int32, len(s.publishers)) // the highest sequence number so far, by publisher
	for _, p := range s.publishers {
		latest[p.index] = -1
	}
	var highestRank int32
	a.Deliveries += len(deliveries)
	for position, d := range deliveries {
		highest, followed := latest[d.id.Publisher]
		if !followed || d.id.Sequence < 0 || int(d.id.Sequence) >= len(a.entries[d.id.Publisher]) {
			a.Unexpected++
			continue
		}
		e := &a.entries[d.id.Publisher][d.id.Sequence]
		if e.receivedBy == number {
			a.Duplicates++
			continue
		}
		e.receivedBy = number

		// A publication with an unknown outcome may take effect at any later time, so it cannot be out of order.
		outcome := a.publications[d.id.Publisher][d.id.Sequence].Outcome
		if outcome == Acknowledged && d.id.Sequence < highest {
			a.OutOfOrder++
		}
		if outcome == Refused {
			a.RefusedDelivered++
		}
		latest[d.id.Publisher] = max(highest, d.id.Sequence)

		if number == 1 {
			e.rank = int32(position + 1)
		}
		if e.rank != 0 && e.rank < highestRank {
			a.OrderConflicts++
		}
		highestRank = max(highestRank, e.rank)
	}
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

func (a *auditor) checkLosses(number int32, s *Subscriber, lastNotice time.Duration) {
	for _, p := range s.publishers {
		for sequence, publication := range a.publications[p.index] {
			if publication.Outcome != Acknowledged || !s.expected.contains(publication.Due) {
				continue
			}
			e := &a.entries[p.index][sequence]
			e.expected = true
			if e.receivedBy == number {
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
