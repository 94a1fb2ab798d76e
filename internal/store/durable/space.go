package durable

import (
	"math"
)

// SpaceReporter is an Storage that knows its free space.
type SpaceReporter interface {
	// SpareBytes estimates how many more bytes of keys and values fit. It may block.
	SpareBytes() (bytes int64, isKnown bool)
}

// spaceReading is a result of SpaceReporter.SpareBytes.
type spaceReading struct {
	spareBytes int64
	isKnown    bool
}

func readSpace(s Storage) (r spaceReading) {
	if reporter, ok := s.(SpaceReporter); ok {
		r.spareBytes, r.isKnown = reporter.SpareBytes()
	}
	return r
}

// SpareBytes estimates how many more bytes of keys and values the storage can take after the
// changes that are not committed yet. The result may be negative. It is math.MaxInt64 if the free
// space is unknown, as it is before the first commit.
func (w *Writer) SpareBytes() int64 {
	if !w.space.isKnown {
		return math.MaxInt64
	}
	return w.space.spareBytes - w.uncommittedBytes
}
