package eventstore

import (
	"cmp"
	"slices"

	"kleeblatt/internal/wire"
)

const (
	// hadSpread is how much later than the client's last event an event of another source may have been on its way.
	hadSpread = 5 * second
	// queryTransit is how long a query may have travelled: its client counts the age from when it asks.
	queryTransit = second
	// maxQueryBytes bounds the events of a query. It is half of the largest message.
	maxQueryBytes = 8 << 20
)

// Event is a buffered publication.
type Event struct {
	ID    uint64
	At    int64
	Frame string
}

// Query asks for the recent events of one kept subscription by age. Clients of release 0.2 resume that way.
type Query struct {
	Key uint64
	Age int64
	Had []uint64 // the last publications that the client has received
	// Charge reports whether there is memory for a further event. If not, the result is incomplete.
	Charge func(bytes int) bool
}

// query collects a Query's events. It reads every source as a session's reader does.
type query struct {
	had      []uint64
	charge   func(bytes int) bool
	from     int64 // the result is complete if nothing was lost since then
	listFrom int64
	lastHad  int64 // the time of the latest of had that was found; 0: none
	sources  map[wire.Source]*querySource
	order    []*querySource
	bytes    int
}

type querySource struct {
	events []Event
	had    bool  // events starts with one that the client has
	lostAt int64 // the time of the last event that is missing behind the last of had; 0: none
}

// Query starts a query. Host.Resumed brings the result, and the reader closes itself then.
func (s *Store) Query(now int64, q Query) *Reader {
	s.now = now
	r := s.newReader(0)
	r.query = &query{had: q.Had, charge: q.Charge, from: now - q.Age, listFrom: now - q.Age - queryTransit, sources: map[wire.Source]*querySource{}}
	r.subscriptions = []subscription{{key: q.Key}}
	r.resume.resumed = 1
	for _, o := range s.order {
		if o.Ended && o.EndedAt < r.query.from {
			continue
		}
		r.resume.cutOff = r.resume.cutOff || o.legacy()
		for _, f := range o.feeds {
			s.enqueue(r.newCursor(f, 0))
		}
	}
	return r
}

func (q *query) source(c *cursor) *querySource {
	x := q.sources[c.Source]
	if x == nil {
		x = &querySource{}
		q.sources[c.Source], q.order = x, append(q.order, x)
	}
	return x
}

func (x *querySource) lose(at int64) {
	if at |= 1; x.lostAt == 0 || at > x.lostAt {
		x.lostAt = at
	}
}

// note records what a page lacks.
func (q *query) note(c *cursor, p *page, result *result, direct bool) {
	x := q.source(c)
	for _, l := range result.losses {
		x.lose(l.at)
	}
	if !direct && c.at < p.floor.number {
		x.lose(p.floor.at)
	}
}

func (q *query) collect(c *cursor, r *pageRecord) {
	x := q.source(c)
	var f wire.Frame
	ok := f.Parse(r.frame) == nil
	id, void := f.ID, f.Flags&wire.FlagVoid != 0
	had := ok && slices.Contains(q.had, id)
	if had { // so the client has had the earlier events of this source, too
		*x = querySource{had: true}
		if q.lastHad == 0 || r.at > q.lastHad {
			q.lastHad = r.at | 1
		}
		if void {
			return
		}
	}
	// The client finds its place by an event that it has had, so that may exceed the size.
	if !ok || void || !had && q.bytes >= maxQueryBytes || !q.charge(len(r.frame)) {
		x.lose(c.reader.store.now)
		return
	}
	at := r.at
	if n := len(x.events); n > 0 { // ages are rounded, and pages take different times
		at = max(at, x.events[n-1].At)
	}
	x.events = append(x.events, Event{id, at, string(r.frame)})
	q.bytes += len(r.frame)
}

func (q *query) finish(r *Reader, result *Result) {
	from, oldest := q.from, q.from
	if q.lastHad != 0 {
		from, oldest = max(from, q.lastHad-hadSpread), min(oldest, q.lastHad)
	}
	for _, x := range q.order {
		if len(q.had) > 0 && !x.had { // an event from before the client's own would arrive out of order
			x.events = slices.DeleteFunc(x.events, func(e Event) bool { return e.At < oldest })
		}
		result.Events = append(result.Events, x.events...)
		r.resume.unkept = r.resume.unkept || x.lostAt != 0 && x.lostAt >= from
	}
	r.resume.cutOff = r.resume.cutOff || result.Pending
	slices.SortStableFunc(result.Events, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	listed := map[uint64]bool{}
	result.Events = slices.DeleteFunc(result.Events, func(e Event) bool {
		repeat := listed[e.ID]
		listed[e.ID] = true
		return repeat
	})
	r.store.stats.Replayed += uint64(len(result.Events))
}
