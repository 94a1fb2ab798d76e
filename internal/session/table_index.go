package session

// SlotIndex maps a key of a session, such as its connection or its id, to its slot. It is a hash
// table with linear probing that stores only slots and reads the keys from the sessions, so it
// costs 5 to 11 bytes per session.
type SlotIndex struct {
	keyOfSlot  func(slot uint32) uint64 // returns the key of the session in that slot
	buckets    []uint32                 // each bucket holds a slot plus 1, or 0 if empty; the length is a power of two
	hashShift  uint8
	entryCount int
}

const minSlotIndexSize = 16

func (si *SlotIndex) homeBucket(key uint64) uint32 {
	return uint32(key * 0x9e3779b97f4a7c15 >> (si.hashShift & 63))
}

// Get returns the slot of the session with that key.
func (si *SlotIndex) Get(key uint64) (slot uint32, ok bool) {
	if si.entryCount == 0 {
		return 0, false
	}

	mask := uint32(len(si.buckets) - 1)
	for i := si.homeBucket(key); ; i = (i + 1) & mask {
		s := si.buckets[i]
		if s == 0 {
			return 0, false
		}
		if si.keyOfSlot(s-1) == key {
			return s - 1, true
		}
	}
}

// Add inserts a slot, whose key must not be in the index.
func (si *SlotIndex) Add(slot uint32) {
	if si.entryCount >= len(si.buckets)/4*3 { // at least a quarter stays empty, so every search ends
		si.grow()
	}
	si.entryCount++
	si.put(slot)
}

func (si *SlotIndex) put(slot uint32) {
	mask := uint32(len(si.buckets) - 1)
	i := si.homeBucket(si.keyOfSlot(slot))
	for si.buckets[i] != 0 {
		i = (i + 1) & mask
	}
	si.buckets[i] = slot + 1
}

func (si *SlotIndex) grow() {
	old := si.buckets
	si.buckets = make([]uint32, max(minSlotIndexSize, 2*len(old)))
	si.hashShift = 64
	for n := len(si.buckets); n > 1; n >>= 1 {
		si.hashShift--
	}

	for _, s := range old {
		if s != 0 {
			si.put(s - 1)
		}
	}
}

// Remove deletes a slot from the index. The session in the slot must still have its key. Later
// entries of the probe sequence are shifted back, so the table needs no markers for deleted
// entries.
func (si *SlotIndex) Remove(slot uint32) {
	if si.entryCount == 0 {
		return
	}

	mask := uint32(len(si.buckets) - 1)
	i := si.homeBucket(si.keyOfSlot(slot))
	for si.buckets[i] != slot+1 {
		if si.buckets[i] == 0 {
			return
		}
		i = (i + 1) & mask
	}

	si.entryCount--
	for j := i; ; {
		j = (j + 1) & mask
		s := si.buckets[j]
		if s == 0 {
			break
		}
		if home := si.homeBucket(si.keyOfSlot(s - 1)); (j-home)&mask >= (j-i)&mask {
			si.buckets[i] = s
			i = j
		}
	}
	si.buckets[i] = 0
}
