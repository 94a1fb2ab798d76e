package deployment

import (
	"context"
	"slices"
	"strings"
	"testing"

	"kleeblatt/chaos/clients/clientcheck"
	"kleeblatt/chaos/clients/clientsuite"
)

// An outcome is one measure that a build has in one scene.
type outcome struct {
	scene, kind string
	measure     clientcheck.Measure
	// The values in the first round and in the repetitions. The last one stays.
	tested, baseline []int
}

// compareOutcomes plays one batch of each scene with builds that have these outcomes.
func compareOutcomes(t *testing.T, outcomes ...outcome) (regressions int, report string) {
	t.Helper()

	rounds := map[[2]string]int{}
	play := func(_ context.Context, batch Batch) (BatchResult, error) {
		scene := SceneOf(batch.Seeds[0])
		round := rounds[[2]string{scene, batch.Build.Router}]
		rounds[[2]string{scene, batch.Build.Router}]++

		result := BatchResult{Outcomes: clientcheck.Outcomes{}}
		for _, o := range outcomes {
			values := map[string][]int{"tested": o.tested, "baseline": o.baseline}[batch.Build.Router]
			if o.scene == scene {
				result.Outcomes.Add(o.kind, o.measure, values[min(round, len(values)-1)])
			}
		}
		return result, nil
	}

	series := Series{
		Tested: Build{Router: "tested"}, Baseline: &Build{Router: "baseline"},
		Runs: len(scenes) * RunsPerBatch, Clusters: 1, Play: play,
	}

	var out strings.Builder
	regressions, err := series.Run(t.Context(), &out)
	if err != nil {
		t.Fatalf("compare the builds: %v", err)
	}
	return regressions, out.String()
}

func TestComparisonFailsOnlyForWhatIsClearlyWorse(t *testing.T) {
	ofBackend := func(subscriber string) string { return clientcheck.EventsOf(subscriber, kindBackend) }

	for _, c := range []struct {
		name     string
		outcomes []outcome
		want     int
		wantLine string
	}{
		{
			"a page misses events",
			[]outcome{{sceneCutOff, ofBackend("page"), clientcheck.Missing, []int{40}, []int{0}}},
			1, "WORSE     cut-off node: page < backend: missing 40, against 0",
		},
		{
			"a large sum is a little worse",
			[]outcome{{sceneCutOff, ofBackend("page"), clientcheck.Late, []int{1300}, []int{1000}}},
			0, "1300/1000",
		},
		{
			"a difference does not recur",
			[]outcome{{sceneCutOff, "caller", clientcheck.Failed, []int{40, 40, 9}, []int{8}}},
			0, "chance    cut-off node: caller: failed 40, against 8; in a repetition 9, against 8",
		},
		{
			"necessary moves in one scene would hide needless ones in another",
			[]outcome{
				{sceneCutOff, "page", clientcheck.Moves, []int{100}, []int{100}},
				{sceneSiteOutage, "page", clientcheck.Moves, []int{12}, []int{0}},
			},
			1, "WORSE     outages of a site: page: moves 12, against 0",
		},
		{
			"a process grows",
			[]outcome{{sceneCutOff, "process: go", PeakMemory, []int{130}, []int{100}}},
			1, "WORSE     cut-off node: process: go: MiB 130, against 100",
		},
		{
			"a change is intended",
			[]outcome{{sceneCutOff, ofBackend(kindEventSource), clientcheck.Late, []int{90}, []int{0}}},
			0, "intended  cut-off node: EventSource < backend: late 90, against 0",
		},
		{
			"the same change without a partition",
			[]outcome{{"killed node", ofBackend(kindEventSource), clientcheck.Late, []int{90}, []int{0}}},
			1, "WORSE     killed node: EventSource < backend: late 90, against 0",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, report := compareOutcomes(t, c.outcomes...)

			if got != c.want {
				t.Errorf("got %d regressions, want %d", got, c.want)
			}
			if !strings.Contains(report, c.wantLine) {
				t.Errorf("the report lacks %q:\n%s", c.wantLine, report)
			}
		})
	}
}

func TestOnlyTheTestedBuildMustFollowTheRules(t *testing.T) {
	var reported []string
	series := Series{
		Tested: Build{Router: "tested"}, Baseline: &Build{Router: "baseline"}, FirstSeed: 11, Runs: 2, Clusters: 1,
		Report: func(run clientsuite.RandomResult) { reported = append(reported, run.Problems...) },
		Play: func(_ context.Context, batch Batch) (BatchResult, error) {
			problem := batch.Build.Router + " fails in " + SceneOf(batch.Seeds[0])
			return BatchResult{Runs: []clientsuite.RandomResult{{Problems: []string{problem}}}}, nil
		},
	}

	if _, err := series.Run(t.Context(), new(strings.Builder)); err != nil {
		t.Fatalf("play the series: %v", err)
	}

	if want := []string{
		"tested fails in healthy nodes",
		"tested fails in cut-off node",
	}; !slices.Equal(
		reported,
		want,
	) {
		t.Errorf("got the problems %q, want %q", reported, want)
	}
}
