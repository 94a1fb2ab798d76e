package alarm

import (
	"slices"
	"testing"
	"time"
)

func TestStarvedNodeBlamesItsDiskOnlyForMore(t *testing.T) {
	for _, c := range []struct {
		lag       time.Duration
		diskError string
		want      []string
	}{
		{3 * time.Second, "", []string{"node_starved"}},
		{time.Minute, "", []string{"disk_behind", "node_starved"}},
		{0, "no space left", []string{"disk_behind", "node_starved"}},
	} {
		var tracker Tracker
		f := well()
		f.Now = noon
		f.DiskLag = c.lag
		f.DiskError = c.diskError
		tracker.Update(f) // the stalls have not been noticed yet

		f.Now = noon.Add(time.Second)
		f.Stalls = 4
		f.StalledFor = 10 * time.Second
		tracker.Update(f)

		var got []string
		for _, a := range tracker.Alarms() {
			got = append(got, a.Name)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("with a lag of %v and the error %q, the alarms are %v, want %v", c.lag, c.diskError, got, c.want)
		}
	}
}
