package eventstore

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// maxNewerValues is the capacity of each of the two maps in NewerValues.
const maxNewerValues = 1 << 16

// ValueScope selects the events of a topic that replace each other.
type ValueScope struct {
	// RetainedOnly is false for subscribers with x_newest, for which every event replaces the one
	// before.
	RetainedOnly bool
	// Session is the receiver of an event with recipient filters. It is 0 for an event that all
	// subscribers get.
	Session uint64
}

// NewerValues keeps a late x_once publication (repeats.go) from replacing a newer value of its
// topic.
//
// A value that is newer than a late publication arrives no earlier than the publication that has
// overtaken it. Values are therefore recorded only for onceSequenceRetention after an overtake. If
// some are no longer known, a late publication counts as outdated.
type NewerValues struct {
	currentGeneration, previousGeneration map[valueKey]valueRecord

	latest        overtakeSerial
	rotatedAt     overtakeSerial // the value of latest when currentGeneration began
	forgottenUpTo overtakeSerial // values that followed this overtake may be missing
	recordsUntil  int64          // 0 while no values are recorded
}

type valueKey struct {
	ValueScope
	realmHash, topicHash uint64
	sequence             uint64 // 0 for the topic's last value from any publisher
}

type valueRecord struct {
	seq      uint64         // with a sequence: its highest number on the topic
	follows  overtakeSerial // without a sequence: the last overtake before the value
	nodeSlot uint8          // without a sequence: the publisher's node
}

// NewerValues returns the worker's record of values.
func (s *Store) NewerValues() *NewerValues { return &s.newerValues }

// IsRecording reports whether the host has to call Record.
func (v *NewerValues) IsRecording() bool { return v.recordsUntil != 0 }

func (v *NewerValues) recordOvertake(now int64) overtakeSerial {
	v.latest++
	v.recordsUntil = now + onceSequenceRetention
	return v.latest
}

func valueKeyOf(scope ValueScope, f *wire.Frame) valueKey {
	return valueKey{
		ValueScope: scope,
		realmHash:  topics.Hash(wamp.UnsafeString(f.Realm)),
		topicHash:  topics.Hash(wamp.UnsafeString(f.URI)),
	}
}

func (v *NewerValues) get(k valueKey) valueRecord {
	if x, known := v.currentGeneration[k]; known {
		return x
	}
	return v.previousGeneration[k]
}

// Record records that subscribers get a publication from the node in the given slot.
func (v *NewerValues) Record(now int64, scope ValueScope, f *wire.Frame, a Arrival, nodeSlot uint8) {
	if now >= v.recordsUntil {
		*v = NewerValues{latest: v.latest, rotatedAt: v.latest, forgottenUpTo: v.latest}
		return
	}

	if len(v.currentGeneration) >= maxNewerValues {
		v.forgottenUpTo = v.rotatedAt
		v.rotatedAt = v.latest
		v.currentGeneration, v.previousGeneration = v.previousGeneration, v.currentGeneration
		clear(v.currentGeneration)
	}
	if v.currentGeneration == nil {
		v.currentGeneration = map[valueKey]valueRecord{}
	}

	k := valueKeyOf(scope, f)
	if !a.IsLate() {
		v.currentGeneration[k] = valueRecord{follows: v.latest, nodeSlot: nodeSlot}
	}
	if f.Flags&wire.FlagOnceSequence != 0 {
		k.sequence = f.Once.Sequence
		v.currentGeneration[k] = valueRecord{seq: max(f.Once.N, v.get(k).seq)}
	}
}

// HasNewer reports whether a publication is late, and its topic has had a newer value.
func (v *NewerValues) HasNewer(scope ValueScope, f *wire.Frame, a Arrival, nodeSlot uint8) bool {
	if !a.IsLate() {
		return false
	}

	k := valueKeyOf(scope, f)
	// Another publisher's value from the same node is not newer, because it has waited on the same
	// link.
	last := v.get(k)
	if a.overtakenBy <= v.forgottenUpTo || (last.follows >= a.overtakenBy && last.nodeSlot != nodeSlot) {
		return true
	}

	k.sequence = f.Once.Sequence
	return v.get(k).seq > f.Once.N
}

// FollowsInSequence reports whether the publication with the given id is a later one of the x_once
// sequence of o.
func (s *Store) FollowsInSequence(publication uint64, o *wire.OnceSequencePosition) bool {
	return s.idGeneratorOf(o.Sequence).numberOf(publication, o.N) > o.N
}

// Predecessors identifies the last 65,536 publications that a publisher sequence has had in earlier
// sessions. It is immutable.
type Predecessors struct {
	ids  sequenceIDGenerator
	upTo uint64
}

// PredecessorsOf returns the publications that o may overtake, and false if there are none.
func (s *Store) PredecessorsOf(o *wire.OnceSequencePosition) (Predecessors, bool) {
	upTo := acknowledgedElsewhere(o)
	if upTo == 0 {
		return Predecessors{}, false
	}
	return Predecessors{s.idGeneratorOf(o.Sequence), upTo}, true
}

// Contains reports whether the publication with the given id is a predecessor.
func (p Predecessors) Contains(publication uint64) bool {
	n := p.ids.numberOf(publication, p.upTo-min(p.upTo, 1<<publicationIDIndexBits))
	return n != 0 && n <= p.upTo
}
