package figure

import (
	"encoding/json"
	"fmt"
	"time"

	"kleeblatt/internal/testing/stats"
)

// Figure holds the samples of one measured duration, and the goals for its
// percentiles.
type Figure struct {
	Name  string
	P50   time.Duration // the goal for the median; 0 means none
	P99   time.Duration // the goal for the 99th percentile; 0 means none
	Exact bool          // the p99 goal applies to every sample, that is, to the maximum
	all   []time.Duration
}

// Add records a sample.
func (f *Figure) Add(d time.Duration) { f.all = append(f.all, d) }

// Len returns the number of samples.
func (f *Figure) Len() int { return len(f.all) }

// Of returns the p-quantile by the nearest-rank method, for p from 0 to 1. It
// returns 0 if there are no samples.
func (f *Figure) Of(p float64) time.Duration { return stats.Quantile(f.all, p) }

// upper returns the value that is compared with the p99 goal.
func (f *Figure) upper() time.Duration {
	if f.Exact {
		return f.Of(1)
	}
	return f.Of(0.99)
}

// Missed reports whether the samples exceed a goal.
func (f *Figure) Missed() bool {
	return (f.P50 > 0 && f.Of(0.5) > f.P50) || (f.P99 > 0 && f.upper() > f.P99)
}

// MarshalJSON encodes the sample count, percentiles and goals, with durations
// in milliseconds.
func (f *Figure) MarshalJSON() ([]byte, error) {
	return json.Marshal(figureJSON{
		len(f.all), millis(f.Of(0.5)), millis(f.Of(0.99)), millis(f.Of(1)), millis(f.P50), millis(f.P99), f.Exact,
		f.Missed(),
	})
}

type figureJSON struct {
	Count  int     `json:"count"`
	P50    float64 `json:"p50_ms"`
	P99    float64 `json:"p99_ms"`
	Max    float64 `json:"max_ms"`
	Goal50 float64 `json:"goal_p50_ms,omitempty"`
	Goal99 float64 `json:"goal_p99_ms,omitempty"`
	Each   bool    `json:"goal_is_for_each,omitempty"`
	Missed bool    `json:"missed"`
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Short rounds a duration for display.
func Short(d time.Duration) time.Duration {
	if d > 100*time.Millisecond {
		return d.Round(time.Millisecond)
	}
	return d.Round(10 * time.Microsecond)
}

// String returns the percentiles, and a verdict if the figure has a goal.
func (f *Figure) String() string {
	text := fmt.Sprintf("%-23s p50 %-9v p99 %-9v max %-9v of %-5d",
		f.Name, Short(f.Of(0.5)), Short(f.Of(0.99)), Short(f.Of(1)), f.Len())
	if f.P99 == 0 {
		return text
	}

	goal := fmt.Sprint("p99 <= ", f.P99)
	if f.Exact {
		goal = fmt.Sprint("each <= ", f.P99)
	}
	if f.P50 > 0 {
		goal = fmt.Sprintf("p50 <= %v, %s", f.P50, goal)
	}

	verdict := "reached"
	if f.Len() == 0 {
		verdict = "not measured"
	} else if f.Missed() {
		verdict = "MISSED"
	}
	return fmt.Sprintf("%s goal: %s: %s", text, goal, verdict)
}
