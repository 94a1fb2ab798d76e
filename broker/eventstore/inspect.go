package eventstore

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// BufferedNumber returns the number of the first publication with this id that s has buffered since
// a time, or 0. It is for the simulator.
func (s *Store) BufferedNumber(id uint64, since int64) (number uint64) {
	for _, e := range slices.Backward(s.ownLog.records) {
		if e.isEvicted() {
			continue
		}

		r := e.record
		if r.timeNanos < since {
			break
		}
		var f wire.Frame
		if f.Parse(r.frame) == nil && f.ID == id {
			number = r.number
		}
	}
	return number
}

// HasCopy reports whether s, as a replica, has received a source's publications up to a number. It
// is for the simulator.
func (s *Store) HasCopy(source wire.Source, number uint64) bool {
	l := s.replicaLogOf(source)
	return l != nil && l.latestNumber >= number
}
