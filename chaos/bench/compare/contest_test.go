package compare

import (
	"context"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestContestAlternatesAndMarksWhatGotWorse(t *testing.T) {
	var order []string
	p := contestPart(part{name: "fake", contests: []contest{{
		what: "load",
		figures: []contestFigure{
			{"rate", true}, {"p99", false}, {"memory", false}, {"failures", false}, {"unused", false},
		},
		measure: func(t *trial, _ context.Context) ([]float64, error) {
			order = append(order, t.Program)
			switch {
			case t.Program == "old":
				return []float64{100, 10, 50, 0, 0}, nil
			case t.round == 1: // an outlier does not change the median
				return []float64{80, 30, 40, 1, 0}, nil
			}
			return []float64{80, 10.5, 40, 1, 0}, nil
		},
	}}})
	r := &run{Options: Options{
		Rounds: 3, Rows: regexp.MustCompile(""), Against: "old", Program: "new", Progress: io.Discard,
	}}

	var out strings.Builder
	if err := r.runPart(t.Context(), p, &out); err != nil {
		t.Fatal(err)
	}

	if want := []string{"old", "new", "new", "old", "old", "new"}; !slices.Equal(order, want) {
		t.Errorf("the binaries ran in the order %v, want %v", order, want)
	}
	for _, want := range []string{
		"| rate | 100 | 80 | 1.25 (1.25–1.25) | worse |",
		"| p99 | 10 | 10.5 | 1.05 (1.05–3.00) |  |",
		"| memory | 50 | 40 | 0.80 (0.80–0.80) |  |",
		"| failures | 0 | 1 | – | worse |",
		"2 of 4 figures",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
}
