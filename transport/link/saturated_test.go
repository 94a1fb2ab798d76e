package link

import (
	"bytes"
	"testing"
)

// On a saturated link, table updates and heartbeats do not wait behind queued data.
func TestF3_ControlPassesASaturatedLink(t *testing.T) {
	const frames, size = 400, 64 << 10
	s := newSim()
	s.fail = t.Fatalf
	a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
	for _, n := range []*simNode{a, b} {
		n.input(Input{Kind: InMember, Alive: true})
	}
	s.run(1e9)

	news := []byte("news of the tables")
	data := 0
	before := -1
	b.onEffect = func(e *Effect) {
		switch {
		case e.Kind == FxData:
			data++
		case e.Kind == FxControl && bytes.Equal(e.Bytes, news):
			before = data
		}
	}

	for i := range frames {
		a.feed(uint64(i), size, false)
	}
	s.run(1) // the first of them are on the wire
	a.input(Input{Kind: InControl, Bytes: news})
	s.run(10e9)

	if before < 0 {
		t.Error("the control frame never arrived")
	}
	if most := (minInflightBytes+maxFlushBytes)/size + 1; before > most {
		t.Errorf("the control frame arrived after %d data frames, want at most %d", before, most)
	}
	if data != frames {
		t.Errorf("%d data frames arrived, want all %d", data, frames)
	}
	for _, n := range []*simNode{a, b} {
		if ups := n.m.Stats().Ups; ups != 1 {
			t.Errorf("the link came up %d times at %s, want once", ups, n.name)
		}
	}
}
