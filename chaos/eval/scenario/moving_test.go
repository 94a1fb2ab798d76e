package scenario

import (
	"math"
	"testing"

	"kleeblatt/chaos/lab/raw"
)

func TestMovingFigures(t *testing.T) {
	l := movingLog{cutAt: 1}
	for _, at := range []float64{1.1, 1.2, 1.3} {
		l.calls = append(l.calls,
			probe{side: minoritySide, kind: sharedCall, at: at},
			probe{side: minoritySide, kind: singleOwnerCall, at: at, ok: at > 1.15},
			probe{side: majoritySide, kind: sharedCall, at: at, ok: true})
	}
	l.publications[minoritySide] = []probe{{ok: true}, {ok: true, ms: 1500}, {ok: true}, {ok: true}, {}}
	for _, number := range []int{0, 1, 2, 3} {
		l.received(minoritySide, minoritySide, number, 1)
	}
	for _, number := range []int{0, 2, 1, 2} {
		l.received(majoritySide, minoritySide, number, dueAt(number)+2)
	}

	run := raw.Run{Rows: l.rows()}

	for name, want := range map[string]float64{
		"minority: shared calls fail for":                 0.3,
		"minority: single-owner calls fail for":           0.1,
		"majority: shared calls fail for":                 0,
		"longest wait for an acknowledgement":             1.5,
		"longest wait for an event":                       2,
		"failed publications":                             1,
		"acknowledged events lost":                        1,
		"events repeated":                                 1,
		"events reordered":                                1,
		"acknowledged events lost, repeated or reordered": 3,
	} {
		if got, ok := run.Figure(name); !ok || math.Abs(got.Value-want) > 1e-9 {
			t.Errorf("%s: got %v (recorded: %v), want %v", name, got.Value, ok, want)
		}
	}
	for _, headline := range movingHeadlines {
		if _, ok := run.Figure(headline.Figure); !ok {
			t.Errorf("the headline %q has no figure", headline.Label)
		}
	}
}

func TestCallThatFailsBeforeTheSplitVoidsTheRun(t *testing.T) {
	l := movingLog{cutAt: 2, calls: []probe{{kind: sharedCall, at: 0.5}}}

	if l.check() == nil {
		t.Error("the run is valid")
	}
}
