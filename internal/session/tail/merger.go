package tail

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp/codec"
)

const (
	// reorderDelay is how long a line waits for earlier lines of other nodes.
	reorderDelay = PollInterval + 50*time.Millisecond
	// countingDelay is how long the line of a publication waits for its deliveries, and these for
	// their publication.
	countingDelay = time.Second
	// skipNoticeInterval is the shortest time between two notices that a node has skipped lines.
	skipNoticeInterval = time.Second
	// silentPolls is the number of polls without a Response after which a node counts as gone. They
	// take longer than a request's timeout.
	silentPolls = 12
)

// Response is the outcome of polling one node.
type Response struct {
	Node    string
	Report  []byte
	Failure string // why there is no report
}

// Merger turns the reports for one viewer into lines. It holds them for about a second at most, so
// the taps' allowances bound its memory.
type Merger struct {
	// ShowsPayloads is Filter.Payloads. Without it, error texts quote no part of a payload.
	ShowsPayloads bool

	nodes      map[string]*nodeState
	queue      []*queuedLine
	tallies    map[publicationKey]*tally
	rechecked  recheckedSessions
	redactor   redactor
	transcoder codec.Transcoder
}

type nodeState struct {
	failure         string   // as last reported to the viewer
	sectionNumbers  []uint64 // those of the last report; nil unless the node is being watched
	clockOffset     int64    // the smallest difference between a report's arrival and its clock reading
	unansweredPolls int
	reports         int // the number of reports so far
	lastGap         int // the last report before which deliveries may be missing
	skipped         kindSet
	nextSkipNotice  int64
	unknownRealm    string // as last reported to the viewer

	lastRecheckGapAt int64 // the arrival of the last report before which Recheck records may be missing
	reportedUntil    int64 // the time at which the node made its last report
}

type queuedLine struct {
	Line
	tally           *tally // nil unless the line is a publication
	countSessionsAt int64  // 0 unless the line is a RecheckRequest
}

// NewMerger returns a Merger that knows no nodes.
func NewMerger() *Merger {
	return &Merger{
		nodes:     map[string]*nodeState{},
		tallies:   map[publicationKey]*tally{},
		rechecked: recheckedSessions{},
		redactor:  newRedactor(),
	}
}

// OnPoll must be called for each poll. It notices the nodes that are no longer polled.
func (m *Merger) OnPoll(now int64) {
	for _, name := range slices.Sorted(maps.Keys(m.nodes)) {
		n := m.nodes[name]
		n.unansweredPolls++
		if n.unansweredPolls > silentPolls {
			m.onFailure(now, name, cmp.Or(n.failure, "it has stopped or does not respond"))
			delete(m.nodes, name)
		} else if n.skipped != 0 && now >= n.nextSkipNotice {
			m.addNotice(now, name, NoticeSkipped, describeSkipped(n.skipped))
			n.skipped = 0
			n.nextSkipNotice = now + int64(skipNoticeInterval)
		}
	}
}

func describeSkipped(skipped kindSet) string {
	var kinds string
	for k := range numKinds {
		if skipped.has(k) && (k != RecheckRequest || !skipped.has(Recheck)) { // these two have one name
			kinds = join(", ", kinds, kindNames[k])
		}
	}
	return "too much traffic, so lines were skipped (" + kinds + "); choose a realm or a longer prefix"
}

// OnResponse adds a node's response, which has arrived at the time now.
func (m *Merger) OnResponse(now int64, r Response) {
	if m.nodes[r.Node] == nil {
		m.nodes[r.Node] = new(nodeState)
	}
	m.nodes[r.Node].unansweredPolls = 0

	switch report, records, err := parseReport(r.Report); {
	case r.Failure != "":
		m.onFailure(now, r.Node, r.Failure)
	case err != nil:
		m.onFailure(now, r.Node, wire.ErrInvalidResponse.Error())
	case slices.ContainsFunc(report.Sections, func(s Section) bool { return s.number == 0 }):
		m.onFailure(now, r.Node, "it already has "+strconv.Itoa(MaxViewers)+" viewers, which is the limit")
	default:
		m.checkContinuity(now, r.Node, &report)
		m.checkRealm(now, r.Node, report.UnknownRealm)
		for worker := range records {
			for i := range records[worker] {
				m.addRecord(now, r.Node, worker, &records[worker][i], report.PeerNames)
			}
		}
	}
}

func (m *Merger) onFailure(now int64, node, reason string) {
	n := m.nodes[node]
	if n.failure != reason {
		m.addNotice(now, node, NoticeMissing, "cannot see this node: "+reason)
	}
	n.failure = reason
	n.sectionNumbers = nil
}

// checkContinuity notices whether records are missing between a node's previous report and this
// one.
func (m *Merger) checkContinuity(now int64, node string, report *Report) {
	n := m.nodes[node]
	n.reports++

	isContinuous := slices.EqualFunc(n.sectionNumbers, report.Sections, func(last uint64, s Section) bool {
		return s.number == last+1
	})
	switch {
	case n.sectionNumbers == nil:
		m.addNotice(now, node, NoticeWatching, "showing this node from now on")
	case !isContinuous:
		m.addNotice(now, node, NoticeSkipped,
			"lines were lost, because they were not read in time or the node has restarted")
	}

	if !isContinuous {
		n.lastGap = n.reports
		n.clockOffset = now - report.Now
	}

	n.failure = ""
	n.clockOffset = min(n.clockOffset, now-report.Now)
	n.sectionNumbers = n.sectionNumbers[:0]
	for _, s := range report.Sections {
		n.sectionNumbers = append(n.sectionNumbers, s.number)
		n.skipped |= s.skipped &^ (1 << Delivery)
		if s.skipped.has(Publish) || s.skipped.has(Delivery) {
			n.lastGap = n.reports
		}
		if !isContinuous || s.skipped.has(Recheck) {
			n.lastRecheckGapAt = now
		}
	}

	n.reportedUntil = report.Now + n.clockOffset
}

func (m *Merger) checkRealm(now int64, node, unknownRealm string) {
	n := m.nodes[node]
	if unknownRealm != "" && unknownRealm != n.unknownRealm {
		m.addNotice(now, node, NoticeWarning, "unknown realm "+strconv.Quote(unknownRealm)+
			": it does not exist on this node; check the name, which is case-sensitive")
	}
	n.unknownRealm = unknownRealm
}

func (m *Merger) addNotice(now int64, node, kind, text string) {
	m.queue = append(m.queue, &queuedLine{Line: Line{At: now, Node: node, Kind: kind, Text: text}})
}

func (m *Merger) addRecord(now int64, node string, worker int, r *Record, peerNames []string) {
	var t *tally
	if r.Kind == Publish || r.Kind == Delivery {
		key := publicationKey{r.Publication, r.Session}
		t = m.tallies[key]
		if t == nil || (r.Kind == Publish && t.origin != "") {
			t = &tally{deadline: now + int64(countingDelay), isAmbiguous: t != nil}
			m.tallies[key] = t
		}
		t.add(node, m.nodes[node], worker, r, peerNames)
	}

	if r.Kind == Delivery {
		return
	}

	r.Text = m.redactor.textOf(r, m.ShowsPayloads)
	l := &queuedLine{Line: lineOf(node, r, &m.transcoder), tally: t}
	l.At = min(r.At+m.nodes[node].clockOffset, now)
	m.queue = append(m.queue, l)

	switch r.Kind {
	case Recheck:
		m.rechecked.add(&l.Line)
	case RecheckRequest:
		l.countSessionsAt = now + int64(countingDelay)
	}
}

// TakeLines returns the lines that are due, oldest first.
func (m *Merger) TakeLines(now int64) (lines []Line) {
	slices.SortStableFunc(m.queue, func(a, b *queuedLine) int { return cmp.Compare(a.At, b.At) })
	for _, l := range m.queue {
		if l.At > now-int64(reorderDelay) {
			break
		}
		if l.countSessionsAt != 0 {
			if now < l.countSessionsAt {
				break
			}
			l.Text = join("; ", m.describeRecheckedSessions(l), l.Text)
		}
		if t := l.tally; t != nil {
			receivers := t.total()
			if !receivers.IsExact && now < t.deadline {
				break
			}
			l.Receivers = &receivers
			l.Text = join("; ", receivers.describe(), l.Text)
		}

		lines = append(lines, l.Line)
	}

	m.queue = slices.Delete(m.queue, 0, len(lines))
	maps.DeleteFunc(m.tallies, func(_ publicationKey, t *tally) bool { return now >= t.deadline })
	// No request that is still to be shown is older.
	m.rechecked.forgetBefore(now - int64(leaseDuration+2*countingDelay))
	return lines
}
