package session

import (
	"testing"

	"pgregory.net/rapid"
)

// The slot table against a map.
func TestSlotIndexAgreesWithMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var numbers []uint64 // by slot
		table := SlotIndex{keyOfSlot: func(slot uint32) uint64 { return numbers[slot] }}
		twin := map[uint64]uint32{}
		key := rapid.Uint64Range(0, 40)
		if rapid.Bool().Draw(t, "wide") {
			key = rapid.Uint64()
		}
		for range rapid.IntRange(0, 200).Draw(t, "steps") {
			k := key.Draw(t, "key")
			if slot, ok := twin[k]; !ok {
				numbers = append(numbers, k)
				twin[k] = uint32(len(numbers) - 1)
				table.Add(twin[k])
			} else if rapid.Bool().Draw(t, "remove") {
				table.Remove(slot)
				delete(twin, k)
			}
			for k, slot := range twin {
				if got, ok := table.Get(k); !ok || got != slot {
					t.Fatalf("%d is at %d, %v; want %d", k, got, ok, slot)
				}
			}
			if _, ok := table.Get(k + 1<<63); ok {
				t.Fatal("found a key that was never inserted")
			}
			if table.entryCount != len(twin) {
				t.Fatalf("%d entries, want %d", table.entryCount, len(twin))
			}
		}
	})
}
