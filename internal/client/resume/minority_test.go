package resume

import (
	"slices"
	"testing"
	"time"
)

func TestSearchSchedule(t *testing.T) {
	for _, c := range []struct {
		name       string
		search     Search
		wasRefused bool
		wantMillis []int64
	}{
		{"several URLs", Search{}, true, []int64{400, 800, 1600, 3200, 6400, 12800, 25600, 51200, 60000, 60000}},
		{"a load balancer", Search{HasOneURL: true}, true, []int64{0, 0, 0, 0, 1600, 3200}},
		{"one URL that is down", Search{HasOneURL: true}, false, []int64{400, 800}},
	} {
		var got []int64
		for range c.wantMillis {
			got = append(got, c.search.NextPause(c.wasRefused, 0).Milliseconds())
		}
		if !slices.Equal(got, c.wantMillis) {
			t.Errorf("%s: the pauses are %v ms, want %v", c.name, got, c.wantMillis)
		}
	}
}

func TestDeadMajorityCausesFewDials(t *testing.T) {
	search := Search{HasOneURL: true}
	dials := 0
	for now := time.Duration(0); now < 35*time.Second; now += search.NextPause(true, 0.999) {
		dials++
	}

	if dials > 10 {
		t.Errorf("the shortest pauses give %d dials in 35 s, want at most 10", dials)
	}
}
