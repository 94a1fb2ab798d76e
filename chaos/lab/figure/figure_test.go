package figure

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Figure.Of matches the definition of the nearest-rank quantile.
func TestFigureByCounting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var f Figure
		for _, d := range rapid.SliceOfN(rapid.Int64Range(0, 20), 1, 120).Draw(t, "all") {
			f.Add(time.Duration(d))
		}
		for _, p := range []float64{0, 0.5, 0.99, 1} {
			notAbove := func(d time.Duration) (n int) {
				for _, x := range f.all {
					if x <= d {
						n++
					}
				}
				return n
			}
			got := f.Of(p)
			need := p * float64(len(f.all))
			if float64(notAbove(got)) < need || (got > 0 && float64(notAbove(got-1)) >= max(need, 1)) {
				t.Errorf("p%v of %v: %d", p*100, f.all, got)
			}
		}
	})
}

func TestFigureGoals(t *testing.T) {
	f := Figure{P50: 3, P99: 15}
	if f.Missed() {
		t.Error("a figure without samples missed its goal")
	}
	for range 99 {
		f.Add(3)
	}
	f.Add(1000)
	if f.Missed() {
		t.Error("one outlier in 100 samples missed the p99 goal")
	}
	f.Exact = true
	if !f.Missed() {
		t.Error("an outlier did not miss the exact goal")
	}
	if want := "goal: p50 <= 3ns, each <= 15ns: MISSED"; !strings.HasSuffix(f.String(), want) {
		t.Errorf("the figure reads %q, want the ending %q", &f, want)
	}
	f = Figure{P50: 3, P99: 15, all: []time.Duration{4, 4, 4}}
	if !f.Missed() {
		t.Error("a median above its goal was not reported")
	}
}
