package eventstore

import (
	"cmp"
	"maps"
	"slices"

	"kleeblatt/internal/wire"
)

// feeder sends a log to one replica, one batch at a time. It reads from the buffers, so a slow replica costs no
// memory: it gets what was evicted meanwhile as a loss.
type feeder struct {
	replica uint64
	resets  uint64 // of the replica's link, when the feeder started
	sent    uint64 // the number up to which batches were sent
	acked   uint64
	serial  uint64 // of the batch in flight; 0: none
	due     bool   // send a batch even if it has no records

	// losses are the buffers that evicted records above sent.
	losses  []*buffer
	hasLoss map[*buffer]bool
}

func (f *feeder) idle() bool { return f.serial == 0 }

func (f *feeder) noteLoss(b *buffer) {
	if b.lost.number > f.sent && !f.hasLoss[b] {
		f.hasLoss[b] = true
		f.losses = append(f.losses, b)
	}
}

// restart sends the log again from a number.
func (f *feeder) restart(l *log, from uint64) {
	*f = feeder{replica: f.replica, resets: f.resets, sent: from, acked: from, due: true, hasLoss: map[*buffer]bool{}}
	for b := range maps.Values(l.buffers) {
		f.noteLoss(b)
	}
	slices.SortFunc(f.losses, func(a, b *buffer) int { return cmp.Compare(a.key, b.key) })
}

// setReplicas matches the feeders to the view. Copies of an ended source have nobody to replace a lost one, so their
// holders replicate them in turn: when they are sealing, and when any node has crashed since they got the copy.
func (s *Store) setReplicas() {
	s.copies = slices.DeleteFunc(s.copies, func(c *log) bool {
		forgotten := s.origins[c.source.Node] == nil && s.now-c.touched > unreachableAfter
		if forgotten {
			c.clear()
		}
		return forgotten
	})
	s.setFeeders(s.own)
	self := s.own.source.Node
	for _, c := range s.copies {
		o := s.origins[c.source.Node]
		if o == nil || o.Up {
			c.feeders, c.includes = nil, nil
			continue
		}
		if o.Ended && o.Witnessed && slices.Contains(o.Replicas, self) {
			c.include(self)
		}
		crashed := func(x *origin) bool { return x.Ended && !x.Left && x.EndedAt > c.created }
		if s.view.Nodes.Sealing || o.Ended && slices.ContainsFunc(s.order, crashed) {
			s.setFeeders(c)
			s.wake(s.now)
		} else {
			c.feeders = nil
		}
	}
	s.replicateSoon()
}

func (s *Store) setFeeders(l *log) {
	replicas := s.view.Nodes.Replicas
	l.feeders = slices.DeleteFunc(l.feeders, func(f *feeder) bool { return !slices.Contains(replicas, f.replica) })
	for _, id := range replicas {
		i := slices.IndexFunc(l.feeders, func(f *feeder) bool { return f.replica == id })
		if i < 0 {
			i, l.feeders = len(l.feeders), append(l.feeders, &feeder{replica: id})
		}
		if f, o := l.feeders[i], s.origins[id]; f.hasLoss == nil || f.resets != o.Resets {
			f.resets = o.Resets
			f.restart(l, f.acked)
		}
	}
}

// replicateSoon makes the replicas learn the head and the floor even if no record is new.
func (s *Store) replicateSoon() {
	for _, f := range s.own.feeders {
		f.due = true
		s.wake(s.now)
	}
}

// Safe reports whether a replica has the kept publication with this number, or the node has no replica to wait for.
func (s *Store) Safe(number uint64) bool {
	return s.view.Nodes.Alone || slices.ContainsFunc(s.own.feeders, func(f *feeder) bool {
		return f.acked >= number && slices.Contains(s.view.Nodes.AckFrom, f.replica)
	})
}

// Sealed reports whether the source is sealed and its replicas have everything that this worker holds for others.
func (s *Store) Sealed() bool {
	behind := func(l *log) bool {
		return slices.ContainsFunc(l.feeders, func(f *feeder) bool { return f.acked < l.head })
	}
	return s.own.sealed && !behind(s.own) && !slices.ContainsFunc(s.copies, behind)
}

func (s *Store) replicate() {
	s.feed(s.own)
	for _, c := range s.copies {
		s.feed(c)
	}
}

func (s *Store) feed(l *log) {
	for _, f := range l.feeders {
		if o := s.origins[f.replica]; f.idle() && o.Up && (f.due || len(f.losses) > 0 || after(l.records, f.sent) != nil) {
			s.sendBatch(l, f, o)
		}
	}
}

// copyWorker returns the worker of a node that holds its copy of a source.
func copyWorker(source wire.Source, holder *origin) uint8 {
	return uint8((source.Node>>8 + uint64(source.Worker)) % uint64(holder.Workers))
}

// sendBatch sends the next losses and records. Records follow only once every loss is sent, because the copy takes
// itself for complete up to the end of the batch.
func (s *Store) sendBatch(l *log, f *feeder, to *origin) {
	s.serial++
	f.serial = s.serial
	e := s.begin(msgReplicate, copyWorker(l.source, to))
	e.num(f.serial)
	e.source(l.source)
	e.num(f.sent)
	e.point(l.forgotten, s.now)
	e.point(l.floor, s.now)
	losses := f.losses[:min(len(f.losses), maxExpirations)]
	e.count(len(losses))
	for _, b := range losses {
		e.id(b.key)
		e.point(b.lost, s.now)
		delete(f.hasLoss, b)
	}
	if f.losses = f.losses[len(losses):]; len(f.losses) == 0 {
		f.losses, f.sent = nil, s.appendRecords(e, l, f.sent)
	}
	e.num(0) // no further record
	e.num(f.sent)
	if e.flags(l.sealed && f.sent == l.head); f.sent == l.head {
		e.ids(l.includes)
	} else {
		e.ids(nil)
	}
	f.due = f.sent < l.head
	s.send(to.Slot, s.sideLane())
}

// appendRecords appends a batch of the records above a number, and returns the number up to which that is all.
func (s *Store) appendRecords(e *encoder, l *log, from uint64) (upTo uint64) {
	end := len(e.b) + s.config.PageBytes
	for _, r := range after(l.records, from) {
		if len(e.b) > end {
			return from
		}
		if from = r.number; r.frame == nil {
			continue
		}
		e.count(r.refs)
		for _, b := range r.buffers {
			if b.lost.number < r.number {
				e.id(b.key)
			}
		}
		e.point(r.point, s.now)
		e.bytes(r.frame)
	}
	return l.head
}

func (l *log) include(replica uint64) {
	if !slices.Contains(l.includes, replica) {
		l.includes = append(l.includes, replica)
		for _, f := range l.feeders {
			f.due = true
		}
	}
}

func (s *Store) copyOf(source wire.Source) *log {
	if i := slices.IndexFunc(s.copies, func(c *log) bool { return c.source == source }); i >= 0 {
		return s.copies[i]
	}
	return nil
}

// onReplicate stores a batch and responds with the head of the copy. A batch that does not continue the copy is
// ignored, and the feeder goes back to that head.
func (s *Store) onReplicate(from Address, d *decoder) {
	serial, source, start := d.num(), d.source(), d.num()
	if d.bad {
		return
	}
	c := s.copyOf(source)
	if c == nil {
		c = newLog(source, &s.shares)
		c.created = s.now
		s.copies = append(s.copies, c)
	}
	if c.touched = s.now; start <= c.head {
		s.storeBatch(c, d)
	}
	e := s.begin(msgReplicated, from.Worker)
	e.num(serial)
	e.source(source)
	e.num(c.head)
	s.send(from.Slot, s.sideLane())
	if c.bytes > 0 {
		s.keepTicking()
	}
}

func (s *Store) storeBatch(c *log, d *decoder) {
	if forgotten := d.point(s.now); forgotten.number > max(c.head, c.forgotten.number) {
		// The source has deleted buffers whose last evictions this copy has missed, and any buffer may be among them.
		c.forgotten = forgotten
		for _, key := range slices.Sorted(maps.Keys(c.buffers)) {
			c.lose(c.buffers[key], forgotten)
		}
	}
	c.floor.raise(d.point(s.now))
	for range d.count() {
		// The copy has what the source evicted after sending it.
		if key, lost := d.id(), d.point(s.now); !d.bad && lost.number > max(c.head, c.forgotten.number) {
			c.lose(c.buffer(key), lost)
		}
	}
	var keys []uint64
	for n := d.count(); n > 0; n = d.count() {
		for keys = keys[:0]; n > 0; n-- {
			keys = append(keys, d.id())
		}
		if at, frame := d.point(s.now), d.bytes(); !d.bad && at.number > max(c.head, c.forgotten.number) {
			s.buffer(c, at, frame, keys)
			c.head = at.number
		}
	}
	upTo, sealed := d.num(), false
	if d.flags(&sealed); !d.bad && upTo >= c.head {
		c.head, c.sealed = upTo, c.sealed || sealed
	}
	for _, replica := range d.ids() {
		c.include(replica)
	}
	if len(c.feeders) > 0 {
		s.wake(s.now)
	}
}

func (s *Store) onReplicated(replica uint64, d *decoder) {
	serial, source, head := d.num(), d.source(), d.num()
	l := s.own
	if source != l.source {
		l = s.copyOf(source)
	}
	if l == nil || d.bad {
		return
	}
	for _, f := range l.feeders {
		if f.replica != replica || f.serial != serial {
			continue
		}
		if f.serial = 0; head < f.sent {
			f.restart(l, head)
		}
		f.sent, f.acked = head, head
		s.wake(s.now)
		s.host.Progress()
	}
}
