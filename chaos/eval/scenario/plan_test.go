package scenario

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/systems"
)

// The published runs keep the rules that the method states.
func TestPublishedPlan(t *testing.T) {
	var cells []Cell
	for _, s := range All {
		planned, err := s.Plan(Selection{}, "abc")
		if err != nil {
			t.Fatal(err)
		}
		cells = append(cells, planned...)
	}

	if total := Takes(Batches(cells, false)); total > 26*time.Minute {
		t.Errorf("the published runs take %v", total)
	}

	files := map[string]bool{}
	for _, c := range cells {
		if files[c.File()] {
			t.Errorf("%s is planned twice", c.File())
		}
		files[c.File()] = true

		s, err := systems.Load(c.System)
		if err != nil {
			t.Fatal(err)
		}
		set := settings(s, &c)
		if set["directory"] != "replicate" || !strings.Contains(set["command"], "--same-host tcp") {
			t.Errorf("%s has the settings %v", c.File(), set)
		}
	}

	for _, b := range Batches(cells, false) {
		if spec := b[0].Spec(); len(b) > 1 && (spec.saturates || spec.Memory) {
			t.Errorf("%s does not run alone", b[0].File())
		}
	}
}

func TestPlanSweepsParameters(t *testing.T) {
	for _, c := range []struct {
		scenario string
		chosen   Selection
		want     []string
	}{
		{
			"two-owners",
			Selection{Nodes: []int{3, 4, 7}},
			[]string{"3 nodes, split 1/2, 14s", "4 nodes, split 1/3, 14s", "7 nodes, split 3/4, 14s"},
		},
		{"no-majority", Selection{Nodes: []int{6}}, []string{"6 nodes, split 2/2/2, 14s"}},
		{"two-owners", Selection{Splits: []Split{"4/2"}, Durations: seconds(50)}, []string{"6 nodes, split 4/2, 50s"}},
		{"latency", Selection{Durations: seconds(9)}, []string{"3 nodes, delay 10ms, 9s", "3 nodes, delay 80ms, 9s"}},
	} {
		c.chosen.Systems = []string{gossip}
		c.chosen.Repeats = 1
		cells, err := Find(c.scenario).Plan(c.chosen, "abc")
		if err != nil {
			t.Fatal(err)
		}

		var got []string
		for _, cell := range cells {
			header := cell.header()
			got = append(got, ParametersOf(&header).String())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s with %+v records %q, want %q", c.scenario, c.chosen, got, c.want)
		}
	}
}

func TestPlanRefuses(t *testing.T) {
	for _, c := range []struct {
		scenario string
		chosen   Selection
		want     string
	}{
		{"latency", Selection{Splits: []Split{"1/2"}}, "takes no --split"},
		{"churn", Selection{Delays: seconds(0)}, "takes no --delay"},
		{"paper-size", Selection{Nodes: []int{3}}, "takes no --nodes"},
		{"two-owners", Selection{Nodes: []int{7}, Splits: []Split{"2/3"}}, "do not add up"},
		{"two-owners", Selection{Nodes: []int{1}}, "--nodes 1: use 2 to 40"},
		{"two-owners", Selection{Durations: seconds(3)}, "use at least 7s"},
		{"latency", Selection{Delays: seconds(80)}, "use 0 to 400ms"},
		{"two-owners", Selection{Systems: []string{"nats"}}, "needs WAMP"},
		{"churn", Selection{Systems: []string{"single"}}, "only with --nodes 1"},
	} {
		if _, err := Find(c.scenario).Plan(c.chosen, "abc"); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %+v: got %v, want an error with %q", c.scenario, c.chosen, err, c.want)
		}
	}
}
