package results

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/testing/stats"
)

// table builds a Markdown table.
type table struct {
	strings.Builder
	lastScene string
}

func newTable(headings ...string) *table {
	t := new(table)
	t.row(headings...)
	t.WriteString(strings.Repeat("|---", len(headings)) + "|\n")
	return t
}

var cellEscaper = strings.NewReplacer("|", `\|`, "\n", " ", "<", "&lt;")

func (t *table) row(cells ...string) {
	fmt.Fprintf(t, "| %s |\n", strings.Join(collect(cells, cellEscaper.Replace), " | "))
}

// sceneRow adds a row that begins with the name of a scene, or with an empty cell if the previous
// row has the same scene.
func (t *table) sceneRow(s Spec, cells ...string) {
	label := sceneName(s)
	if label == t.lastScene {
		label = ""
	}
	t.lastScene = sceneName(s)
	t.row(append([]string{label}, cells...)...)
}

func collect[T, V any](items []T, value func(T) V) []V {
	values := make([]V, len(items))
	for i, item := range items {
		values[i] = value(item)
	}
	return values
}

func filter[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !keep(item) })
}

// group returns the items with equal keys, in the order in which the keys first appear.
func group[T any](items []T, key func(T) string) [][]T {
	var groups [][]T
	index := map[string]int{}
	for _, item := range items {
		i, known := index[key(item)]
		if !known {
			i = len(groups)
			index[key(item)] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], item)
	}
	return groups
}

// median formats the median of the items' values.
func median[T any](items []T, value func(T) float64) string {
	if len(items) == 0 {
		return "–"
	}
	return formatNumber(stats.Median(collect(items, value)))
}

// spread formats the median of the items' values, followed by their range unless that is a single
// number.
func spread[T any](items []T, value func(T) float64) string {
	text := median(items, value)
	if len(items) == 0 {
		return text
	}
	values := collect(items, value)
	low := formatNumber(slices.Min(values))
	high := formatNumber(slices.Max(values))
	if low == high {
		return text
	}
	return fmt.Sprintf("%s (%s–%s)", text, low, high)
}

// total formats the sum of the items' values.
func total[T any](items []T, value func(T) int) string {
	sum := 0
	for _, item := range items {
		sum += value(item)
	}
	return formatNumber(float64(sum))
}

// formatNumber rounds a number that is not negative to a whole one, or below 10 to two significant
// digits.
func formatNumber(x float64) string {
	if x < 9.95 {
		rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 2, 64), 64)
		return strconv.FormatFloat(rounded, 'f', -1, 64)
	}
	digits := strconv.FormatFloat(math.Round(x), 'f', 0, 64)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
