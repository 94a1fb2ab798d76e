package tail

import "slices"

// publicationKey includes the publisher's session, because a client that repeats a publication with
// x_once reuses its id.
type publicationKey struct{ id, session uint64 }

// tally adds up the receivers of one publication.
type tally struct {
	sum         Receivers
	origin      string // the publisher's node, once it has reported
	shares      []share
	deadline    int64
	isAmbiguous bool // some records cannot be attributed
}

// share tracks the records of one node about a publication.
type share struct {
	name                             string
	node                             *nodeState // nil until the first record
	expectedWorkers, reportedWorkers uint64
	firstReport, lastReport          int // the values of nodeState.reports for the first and the last record
}

func (t *tally) shareOf(node string) *share {
	i := slices.IndexFunc(t.shares, func(s share) bool { return s.name == node })
	if i < 0 {
		i = len(t.shares)
		t.shares = append(t.shares, share{name: node})
	}
	return &t.shares[i]
}

func (t *tally) add(name string, node *nodeState, worker int, r *Record, peerNames []string) {
	s := t.shareOf(name)
	if s.reportedWorkers&(1<<worker) != 0 {
		t.isAmbiguous = true
		return
	}

	if s.node == nil {
		s.node = node
		s.firstReport = node.reports
	}
	s.lastReport = node.reports
	s.expectedWorkers |= r.Workers
	s.reportedWorkers |= 1 << worker

	t.sum.Sent += r.Sent
	t.sum.Excluded += r.Excluded
	t.sum.Withheld += r.Withheld

	if r.Kind == Publish {
		t.origin = name
	}
	for _, slot := range r.NodeSlots {
		if int(slot) < len(peerNames) {
			t.shareOf(peerNames[slot])
		} else {
			t.isAmbiguous = true
		}
	}
}

func (t *tally) total() Receivers {
	total := t.sum
	total.IsExact = !t.isAmbiguous && !slices.ContainsFunc(t.shares, func(s share) bool {
		return !s.isComplete(s.name == t.origin)
	})
	return total
}

// isComplete reports whether all workers of the node that have handled the publication have
// reported it.
//
// The publisher's worker knows which workers of its own node got it. On another node, a worker
// knows only which workers have subscribers now. One whose last subscriber has just left may have
// handled the publication earlier. Its record then arrives with the next report at the latest,
// unless records are missing.
func (s *share) isComplete(isOrigin bool) bool {
	if s.node == nil || s.expectedWorkers&^s.reportedWorkers != 0 {
		return false
	}
	return isOrigin || (s.node.reports > s.lastReport && s.node.lastGap < s.firstReport)
}
