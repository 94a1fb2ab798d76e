package durability

import (
	"fmt"
	"slices"
	"time"
)

// write is a publication, a clear or a revocation.
type write struct {
	value    int // unique in a run; 0 for a clear
	acked    time.Time
	required bool // the guarantee covers it
}

// record is the writes to one topic or user that can still matter, in order.
type record struct {
	name   string
	writes []write
}

// require marks the writes that were acknowledged before a time, and returns how many are new.
func (r *record) require(before time.Time) (n int) {
	for i := range r.writes {
		if w := &r.writes[i]; !w.required && !w.acked.IsZero() && w.acked.Before(before) {
			w.required = true
			n++
		}
	}
	return n
}

// checkLatest checks the value of a retained event, which is 0 if there is none. It returns the
// writes that were lost.
func (r *record) checkLatest(got int) (lost []write, err error) {
	for i, w := range slices.Backward(r.writes) {
		if w.value == got {
			return r.writes[i+1:], nil
		}
		if w.required {
			return nil, fmt.Errorf("%s has the value %d, want %d or a later one (0 is none)", r.name, got, w.value)
		}
	}
	if got != 0 {
		return nil, fmt.Errorf("%s has the value %d, which was not written to it", r.name, got)
	}
	return r.writes, nil
}

// checkHistory checks the values in a history with a capacity. It returns the writes that were
// lost.
func (r *record) checkHistory(got []int, capacity int) (lost []write, err error) {
	rest := got
	for _, w := range r.writes {
		switch {
		case len(rest) > 0 && rest[0] == w.value:
			rest = rest[1:]
		case len(rest) == capacity: // newer events have displaced it
		case w.required:
			return nil, fmt.Errorf("the history of %s lacks %d or has it out of order: %v", r.name, w.value, got)
		default:
			lost = append(lost, w)
		}
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("the history of %s has %d twice, out of order or without a publication: %v",
			r.name, rest[0], got)
	}
	return lost, nil
}

// reset replaces the writes by the values that all nodes have returned after a restart. They came
// from a disk, so they must stay.
func (r *record) reset(values ...int) {
	r.writes = nil
	for _, value := range values {
		r.writes = append(r.writes, write{value: value, required: true})
	}
}
