package history

import (
	"slices"

	"kleeblatt/broker"
	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// Tail collects the live publications to one topic that reach a worker while the topic's history is being fetched. All
// calls that wait for that topic share it.
type Tail struct {
	records []wire.Record
	bytes   int
	dropped int // how many of the oldest have exceeded the limits
}

// Mark returns the position of the next publication.
func (t *Tail) Mark() int { return t.dropped + len(t.records) }

// Add appends a publication. at is in Unix milliseconds.
func (t *Tail) Add(at int64, f *wire.Frame, limits route.TopicLimits) {
	frame := wire.AppendFrame(nil, f)
	if !limits.Fits(len(frame)) {
		return
	}
	t.records, t.bytes = append(t.records, wire.Record{At: at, ID: f.ID, Frame: wamp.Text(frame)}), t.bytes+len(frame)
	for len(t.records) > limits.Events || t.bytes > limits.Bytes {
		t.bytes -= len(t.records[0].Frame)
		t.records[0], t.records, t.dropped = wire.Record{}, t.records[1:], t.dropped+1
	}
}

// Past is what a subscriber gets ahead of the live events.
type Past struct {
	Events []*broker.HistoryEvent // oldest first
	// Repeatable has the keys of those that may also arrive live: retries, and events of unreachable sources.
	Repeatable []wire.PublicationKey
	// Ahead has the highest number of each unreachable source among them.
	Ahead []wire.Dependency
}

// entry is a parsed record.
type entry struct {
	event  *broker.HistoryEvent
	source wire.Source
	number uint64
	key    wire.PublicationKey
}

func entriesOf(records []wire.Record) []entry {
	entries := make([]entry, 0, len(records))
	for _, r := range records {
		var f wire.Frame
		if f.Parse(wamp.Octets(r.Frame)) == nil {
			f.Filter.Sort()
			e := &broker.HistoryEvent{ID: f.ID, At: r.At, Topic: wamp.Text(f.URI), Filter: f.Filter, Body: r.Frame}
			entries = append(entries, entry{e, f.Source(), f.Number, f.Key()})
		}
	}
	return entries
}

// Subscriber is the state of a subscription's live delivery.
type Subscriber interface {
	Progress(wire.Source) eventstore.Progress
	// Seen reports whether a replay will skip a publication, because an earlier session of the client has received it.
	Seen(publication uint64) bool
}

// Join returns the last q.Limit events that precede a subscriber's next live event, and that its identity in q may read.
//
// stored is the topic's history. It was fetched after every source had confirmed the subscription, and mark is from before
// that. So each publication is in stored, or in the tail, or still on its way to the subscriber, which its progress decides.
func (t *Tail) Join(mark int, stored []wire.Record, q *broker.HistoryQuery, s Subscriber) (p Past) {
	tail := slices.DeleteFunc(entriesOf(t.records), func(e entry) bool {
		x := s.Progress(e.source)
		return x.Behind && e.number > x.At && !s.Seen(e.event.ID)
	})
	arrived, taken := map[wire.PublicationKey]bool{}, map[wire.PublicationKey]bool{}
	for _, e := range tail {
		arrived[e.key] = true
	}
	var past []entry
	overflowed := t.dropped > mark // events between stored and the tail may be missing, but the tail is a full history
	for _, e := range entriesOf(stored) {
		if x := s.Progress(e.source); arrived[e.key] || !overflowed && (!x.Known || e.number <= x.At || s.Seen(e.event.ID)) {
			past, taken[e.key] = append(past, e), true
		}
	}
	for _, e := range tail {
		if taken[e.key] {
			continue
		}
		i := slices.IndexFunc(past, func(later entry) bool { return later.source == e.source && later.number > e.number })
		if i < 0 {
			i = len(past)
		}
		past, taken[e.key] = slices.Insert(past, i, e), true
	}
	past = slices.DeleteFunc(past, func(e entry) bool { return !e.event.Filter.Admits(q.Session, q.AuthID, q.AuthRole) })
	for _, e := range past[max(len(past)-q.Limit, 0):] {
		p.add(e, s.Progress(e.source))
	}
	return p
}

func (p *Past) add(e entry, x eventstore.Progress) {
	ahead := !x.Known && e.number > x.At
	if p.Events = append(p.Events, e.event); ahead || e.key.Stream != 0 {
		p.Repeatable = append(p.Repeatable, e.key)
	}
	if !ahead {
		return
	}
	i := slices.IndexFunc(p.Ahead, func(d wire.Dependency) bool { return d.Source == e.source })
	if i < 0 {
		i, p.Ahead = len(p.Ahead), append(p.Ahead, wire.Dependency{Source: e.source})
	}
	p.Ahead[i].Number = max(p.Ahead[i].Number, e.number)
}

// Respond returns the response whose arguments are the events.
func (p *Past) Respond(q *route.Query) route.Response { return encode(q, wamp.Exact, p.Events) }

// RespondWithRecords is Respond for the history of one topic.
func RespondWithRecords(q *route.Query, records []wire.Record) route.Response {
	return route.Response{Make: func() route.Response {
		var events []*broker.HistoryEvent
		for _, e := range entriesOf(records) {
			events = append(events, e.event)
		}
		return encode(q, wamp.Exact, events)
	}}
}
