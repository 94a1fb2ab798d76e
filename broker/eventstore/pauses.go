package eventstore

import (
	"cmp"
	"slices"
)

// maxPauses is how many pauses a source remembers. A cursor that lies before them may get a gap
// notice although it has missed nothing.
const maxPauses = 1024

// publicationPause is a range of numbers that a source has not used, because a RosterView raised
// its counter.
type publicationPause struct {
	lastPublication timedPublicationNumber // the publication before the range
	lastNumber      uint64
}

// publicationPauses lists a source's latest pauses, oldest first.
//
// A subscription's buffer starts within a pause, so its unbuffered events end where that pause
// begins. Each page must name that same end. Otherwise a reader that fetches twice from before the
// start would take the rest of the pause for a further loss.
type publicationPauses []publicationPause

// add records that there was no publication after last, up to the given number.
func (p *publicationPauses) add(last timedPublicationNumber, upTo uint64) {
	if upTo <= last.number {
		return
	}

	if len(*p) == maxPauses {
		*p = slices.Delete(*p, 0, maxPauses/2)
	}
	*p = append(*p, publicationPause{last, upTo})
}

// lastPublicationUpTo returns the last publication at or before a point. If that is unknown, it
// returns the point itself.
func (p publicationPauses) lastPublicationUpTo(point timedPublicationNumber) timedPublicationNumber {
	i, _ := slices.BinarySearchFunc(p, point.number, func(x publicationPause, number uint64) int {
		return cmp.Compare(x.lastNumber, number)
	})
	if i < len(p) && p[i].lastPublication.number <= point.number {
		return p[i].lastPublication
	}
	return point
}
