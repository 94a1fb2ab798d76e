package recent

import "testing"

func TestMapForgetsOnlyTheOldestEntries(t *testing.T) {
	const last = 2*MinEntries + 1
	var m Map[int, bool]

	for i := 1; i <= last; i++ {
		m.Put(i, true)
	}

	if m.Get(1) {
		t.Errorf("the first of %d entries is still there", last)
	}
	for i := last - MinEntries + 1; i <= last; i++ {
		if !m.Get(i) {
			t.Fatalf("entry %d of %d is gone", i, last)
		}
	}
}
