package compare

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/testing/stats"
)

// clientResults is the file that chaos/bench/clients/run stores.
type clientResults struct {
	Conditions struct{ Commit, CPU string }
	Results    []clientResult
}

type clientResult struct {
	Language, Row string
	Microseconds  map[string][]float64 // per library and round
}

func medianOf(values []float64) float64 { return stats.Median(slices.Sorted(slices.Values(values))) }

// bestPeer returns the peer with the lowest median, and the median of the rounds' ratios between it
// and kleeblatt.
func (r clientResult) bestPeer() (name string, ratio float64) {
	var peers []string
	for library := range r.Microseconds {
		if library != "kleeblatt" {
			peers = append(peers, library)
		}
	}
	name = slices.MinFunc(peers, func(a, b string) int {
		return cmp.Or(cmp.Compare(medianOf(r.Microseconds[a]), medianOf(r.Microseconds[b])), strings.Compare(a, b))
	})

	var quotients []float64
	for round, own := range r.Microseconds["kleeblatt"] {
		quotients = append(quotients, r.Microseconds[name][round]/own)
	}
	return name, medianOf(quotients)
}

// clientsTable returns a table with three columns for each language, and its conditions.
func clientsTable(t *testing.T, path string) string {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var stored clientResults
	if err = json.Unmarshal(data, &stored); err != nil {
		t.Fatalf("cannot decode %s: %v", path, err)
	}

	var languages, names []string
	cells := map[string][]string{}
	logSums := map[string]float64{}
	for _, r := range stored.Results {
		if !slices.Contains(languages, r.Language) {
			languages = append(languages, r.Language)
		}
		if cells[r.Row] == nil {
			names = append(names, r.Row)
		}

		peer, ratio := r.bestPeer()
		own := rounded(medianOf(r.Microseconds["kleeblatt"]))
		best := rounded(medianOf(r.Microseconds[peer])) + " " + peer
		cells[r.Row] = append(cells[r.Row], own, best, twoDecimals(ratio))
		logSums[r.Language] += math.Log(ratio)
	}

	var rows [][]string
	for _, name := range names {
		rows = append(rows, append([]string{name}, cells[name]...))
	}

	head := []string{"operation"}
	means := []string{"geometric mean"}
	for _, language := range languages {
		head = append(head, language, "best peer", "ratio")
		means = append(means, "", "", twoDecimals(math.Exp(logSums[language]/float64(len(names)))))
	}

	conditions := fmt.Sprintf("Measured at commit %s, on %s. Rounds: %d.",
		stored.Conditions.Commit, stored.Conditions.CPU, len(stored.Results[0].Microseconds["kleeblatt"]))
	return blocks.Table(head, append(rows, means)) + "\n" + conditions
}
