package tables

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestRealmTimersMatchAModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var timers realmTimers
		model := map[int]int64{}
		times := rapid.Int64Range(1, 20)

		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				realm, at := rapid.IntRange(0, 9).Draw(t, "realm"), times.Draw(t, "at")

				timers.setBy(realm, at)
				if old, isSet := model[realm]; !isSet || at < old {
					model[realm] = at
				}
			},
			"take": func(t *rapid.T) {
				now := times.Draw(t, "now")
				due := maps.Clone(model)
				maps.DeleteFunc(due, func(_ int, at int64) bool { return at > now })
				maps.DeleteFunc(model, func(_ int, at int64) bool { return at <= now })

				got := slices.Sorted(slices.Values(timers.takeDue(now)))
				if want := slices.Sorted(maps.Keys(due)); !slices.Equal(got, want) {
					t.Fatalf("at %d, the realms %v are due, want %v", now, got, want)
				}
			},
			"": func(t *rapid.T) {
				var want int64
				if len(model) > 0 {
					want = slices.Min(slices.Collect(maps.Values(model)))
				}
				if got := timers.earliest(); got != want {
					t.Fatalf("the earliest timer is at %d, want %d", got, want)
				}
			},
		})
	})
}
