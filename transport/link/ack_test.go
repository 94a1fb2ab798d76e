package link

import (
	"testing"
	"time"
)

func TestOnlySmallResponsesAreAcknowledgedLate(t *testing.T) {
	for name, c := range map[string]struct {
		in   Input
		late bool
	}{
		"event":          {in: Input{Kind: InData, Event: true, Bytes: make([]byte, 50)}},
		"call":           {in: Input{Kind: InData, Call: true, Bytes: make([]byte, 50)}},
		"large response": {in: Input{Kind: InData, Bytes: make([]byte, 5000)}},
		"small response": {in: Input{Kind: InData, Bytes: make([]byte, 50)}, late: true},
	} {
		s, a, _, _ := atRest(t, func(_, b *Config) { b.SmallAckDelay = 50 * time.Millisecond })
		a.input(Input{Kind: InData, Event: true, Bytes: []byte("ends the idle period")})
		s.run(int64(20 * time.Millisecond))

		a.input(c.in)
		s.run(int64(20 * time.Millisecond))
		if late := a.m.Stats().WindowBytes > 0; late != c.late {
			t.Errorf("%s: the frame is unacknowledged after 20 ms: %v, want %v", name, late, c.late)
		}

		s.run(int64(40 * time.Millisecond))
		if a.m.Stats().WindowBytes > 0 {
			t.Errorf("%s: the frame is still unacknowledged after 60 ms, want a delay of at most 50 ms", name)
		}
	}
}
