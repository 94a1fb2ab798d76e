package procedures

// calleeArray is a backing array that successive immutable versions of a Registration share. Each
// version's Callees field is a subslice of the array. An element is written only once, before any
// version includes it, so readers of earlier versions see no change. Only the goroutine that edits
// the Index accesses this struct.
//
// Appending a callee, and removing the first or the last one, take amortized constant time. Other
// changes copy the list.
type calleeArray struct {
	storedCallees []Callee // the callees written so far; later versions append within the spare capacity
}

// newCalleeArray returns an empty array with capacity for n callees, plus one eighth for growth.
func newCalleeArray(n int) *calleeArray { return &calleeArray{make([]Callee, 0, n+n/8)} }

// insert returns the callee list with c inserted at the given index, and the backing array of the
// result. The list must not be empty. Unless the receiver is nil, the list must be a subslice of
// the receiver's storedCallees.
func (a *calleeArray) insert(list []Callee, at int, c Callee) (*calleeArray, []Callee) {
	// The array can be extended only by the version that ends at its last written element.
	fitsAtEnd := a != nil && at == len(list) && len(a.storedCallees) < cap(a.storedCallees)
	if fitsAtEnd && &list[at-1] == &a.storedCallees[len(a.storedCallees)-1] {
		a.storedCallees = append(a.storedCallees, c)
		return a, a.storedCallees[len(a.storedCallees)-len(list)-1:]
	}

	b := newCalleeArray(len(list) + 1)
	b.storedCallees = append(b.storedCallees, list[:at]...)
	b.storedCallees = append(b.storedCallees, c)
	b.storedCallees = append(b.storedCallees, list[at:]...)
	return b, b.storedCallees
}

// remove returns the callee list without the entry at the given index, and the backing array of the
// result. If the list fills at most half of the current array, remove allocates a smaller array so
// that the old one can be freed.
func (a *calleeArray) remove(list []Callee, at int) (*calleeArray, []Callee) {
	if a != nil && len(list) > cap(a.storedCallees)/2 {
		switch at {
		case 0:
			return a, list[1:]
		case len(list) - 1:
			return a, list[:at]
		}
	}

	b := newCalleeArray(len(list) - 1)
	b.storedCallees = append(b.storedCallees, list[:at]...)
	b.storedCallees = append(b.storedCallees, list[at+1:]...)
	return b, b.storedCallees
}
