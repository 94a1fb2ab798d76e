package sim

import (
	"testing"

	"kleeblatt/transport/link"
)

func TestWindowProgressFollowsAcknowledgments(t *testing.T) {
	sender := func(records, acked uint64) []link.LaneStatus {
		// All records share one chunk, so the window only grows.
		return []link.LaneStatus{
			{Out: [link.LostKinds]uint64{records}, Records: records, Acked: acked, Waiting: 40 * int(records)},
		}
	}
	receiver := func(frames uint64) []link.LaneStatus { return []link.LaneStatus{{In: [link.LostKinds]uint64{frames}}} }

	for name, c := range map[string]struct {
		arrived, acked uint64
		want           bool
	}{
		"acknowledged":        {arrived: 8, acked: 5, want: true},
		"partly acknowledged": {arrived: 8, acked: 4},
		"not arrived":         {arrived: 4, acked: 5},
	} {
		var p windowProgress
		p.observe(sender(5, 3), receiver(3))

		got := p.observe(sender(9, c.acked), receiver(c.arrived))
		if got != c.want {
			t.Errorf("%s: after the second sample, the window counts as draining: %v, want %v", name, got, c.want)
		}
	}
}
