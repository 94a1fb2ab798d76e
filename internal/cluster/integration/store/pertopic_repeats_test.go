package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
)

// repeatOnce sends acknowledged publications again, as a client does after a move.
func (c *client) repeatOnce(topic string, numbers ...int) {
	for _, n := range numbers {
		c.publish(topic, fmt.Sprint(n), dict{"x_once": []any{"stream", n}, "x_repeat": 2000})
	}
}

func TestRepeatsLeaveAFullHistoryWhole(t *testing.T) {
	for name, test := range map[string]struct {
		repeated           []int
		before, afterwards []string // what others publish on the larger side
		want               []string
	}{
		"they displace no newer event": {
			repeated: []int{1, 2},
			before:   []string{"x", "y", "z"},
			want:     []string{"x", "y", "z"},
		},
		"there are more of them than the limit": {
			repeated:   []int{1, 2, 3, 4, 5, 6, 7},
			before:     []string{"x", "y"},
			afterwards: []string{"z"},
			want:       []string{"x", "y", "z"},
		},
		"their originals stay if they fit": {
			repeated: []int{1, 2, 3},
			before:   []string{"x"},
			want:     []string{"2", "3", "x"},
		},
		"their originals are displaced by later events": {
			repeated:   []int{1, 2},
			before:     []string{"x"},
			afterwards: []string{"y", "z"},
			want:       []string{"x", "y", "z"},
		},
	} {
		for cutOff := range 3 {
			t.Run(fmt.Sprint(name, "/", cutOff), func(t *testing.T) {
				w := newWorld(t, route.TopicLimits{Events: 3}, 0, "a", "b", "c")
				former, next := w.live[cutOff], w.live[(cutOff+1)%3]
				w.SetPartitioned(former, true)
				w.Advance(simtest.IdleDetection)

				w.join(former, 0, tenant).publishOnce(room, test.repeated...)
				w.Advance(2 * time.Second)
				w.publishVia(next, test.before...)
				w.join(next, 0, tenant).repeatOnce(room, test.repeated...)
				w.publishVia(next, test.afterwards...)
				w.Advance(2 * time.Second)

				w.SetPartitioned(former, false)
				w.Advance(30 * time.Second)
				w.expectWhole(test.want...)
			})
		}
	}
}

func TestRepeatsStandInForTheOriginalsOfALostNode(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 3}, 0, "a", "b", "c")
	former, next := w.live[0], w.live[1]
	w.SetPartitioned(former, true)
	w.Advance(simtest.IdleDetection)

	w.join(former, 0, tenant).publishOnce(room, 1, 2)
	w.publishVia(next, "x", "y", "z")
	w.join(next, 0, tenant).repeatOnce(room, 1, 2)
	w.kill(former)

	expect(t, w.read(next, tenant, room), "z", "1", "2")
}
