package broker

// slotTable holds a pointer for some sessions. Unlike a map, it is cheap enough to read for each
// publication. The zero value is empty.
type slotTable[T any] struct{ bySlot []*T }

// get returns nil if the session has no entry.
func (t *slotTable[T]) get(slot uint32) *T {
	if uint(slot) < uint(len(t.bySlot)) {
		return t.bySlot[slot]
	}
	return nil
}

func (t *slotTable[T]) set(slot uint32, x *T) {
	for uint(slot) >= uint(len(t.bySlot)) {
		t.bySlot = append(t.bySlot, nil)
	}
	t.bySlot[slot] = x
}

func (t *slotTable[T]) remove(slot uint32) {
	if t.get(slot) != nil {
		t.bySlot[slot] = nil
	}
}
