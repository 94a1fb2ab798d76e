package compare

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/wamp"
)

// runRounds runs an experiment as a part, and returns what it prints.
func runRounds(ctx context.Context, dir, commit string, e experiment) (string, error) {
	r := &run{
		Options: Options{Rounds: 3, Rows: regexp.MustCompile(""), Results: dir, Commit: commit, Progress: io.Discard},
	}
	var out strings.Builder
	err := r.runPart(ctx, experimentPart("test", "test", []experiment{e}), &out)
	return out.String(), err
}

// A round that fails or returns NaN has no value and is recorded as an error.
func TestFailedRoundFailsTheRun(t *testing.T) {
	e := experiment{figures: []figure{{"row", " ms"}}, measure: func(t *trial, _ context.Context) ([]float64, error) {
		return []float64{[]float64{1, 2, math.NaN()}[t.round-1]},
			[]error{errors.New("an event was lost"), nil, nil}[t.round-1]
	}}
	out, err := runRounds(t.Context(), "", "a", e)
	if err != nil || !strings.Contains(out, "| row | 2 ms |") ||
		!strings.Contains(out, "Failed: 2 of 3 results") {
		t.Errorf("with two failed rounds, want the good round's row and 2 of 3 failed, got error %v and:\n%s", err, out)
	}
}

func TestInterruptedPartResumesOnlyAtTheSameCommit(t *testing.T) {
	dir := t.TempDir()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var started []int
	e := experiment{figures: []figure{{what: "row"}}, measure: func(t *trial, _ context.Context) ([]float64, error) {
		started = append(started, t.round)
		if len(started) == 2 {
			interrupt()
		}
		return []float64{float64(t.round)}, nil
	}}
	if _, err := runRounds(ctx, dir, "a", e); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if _, err := runRounds(t.Context(), dir, "b", e); err == nil || !strings.Contains(err.Error(), "other conditions") {
		t.Errorf("another commit: %v", err)
	}
	out, err := runRounds(t.Context(), dir, "a", e)
	if err != nil || !slices.Equal(started, []int{1, 2, 2, 3}) || !strings.Contains(out, "| row | 2 (1–3) |") {
		t.Errorf("%v, rounds %v\n%s", err, started, out)
	}
}

func TestSequenceCheckRejectsOtherEvents(t *testing.T) {
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack} {
		payload := bench.OrdersPayload(s, fmt.Sprintf(idFormat, 10), rows1KB).Raw
		for _, expected := range []int{1, 9, 10, 11, 100} {
			if err := checkSequence(payload, expected); (err == nil) != (expected == 10) {
				t.Errorf("%v: event 10 in place of %d: %v", s, expected, err)
			}
		}
	}
}

func TestDocumentsHaveTheirStatedSize(t *testing.T) {
	if got := len(bench.OrdersPayload(wamp.JSON, "", rows1KB).Raw); got < 950 || got > 1100 {
		t.Errorf("%d rows have %d bytes, want about 1,000", rows1KB, got)
	}
}
