package report

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Number formats v with three significant digits and thousands separators.
// Integers below 10,000 are shown exactly.
func Number(v float64) string {
	if v == 0 {
		return "0"
	}
	if math.Abs(v) < 10_000 && v == math.Trunc(v) {
		return thousands(strconv.FormatFloat(v, 'f', 0, 64))
	}
	return digits(v, 3)
}

// digits formats v with n significant digits.
func digits(v float64, n int) string {
	if v == 0 {
		return "0"
	}
	places := n - 1 - int(math.Floor(math.Log10(math.Abs(v))))
	if places < 0 {
		unit := math.Pow(10, float64(-places))
		return thousands(strconv.FormatFloat(math.Round(v/unit)*unit, 'f', 0, 64))
	}
	s := strconv.FormatFloat(v, 'f', min(places, 6), 64)
	if strings.Contains(s, ".") {
		s = strings.TrimRight(strings.TrimRight(s, "0"), ".")
	}
	return thousands(s)
}

// short formats v compactly, such as 7.2k.
func short(v float64) string {
	switch {
	case v >= million:
		return digits(v/million, 2) + "M"
	case v >= 1000:
		return digits(v/1000, 2) + "k"
	}
	return Number(v)
}

func thousands(s string) string {
	whole, rest, fraction := strings.Cut(s, ".")
	for i := len(whole) - 3; i > 0 && whole[i-1] != '-'; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if fraction {
		return whole + "." + rest
	}
	return whole
}

// amount formats a value of the given unit, without the unit. A percentage just
// below 100 is not rounded up, but keeps two significant digits of its distance
// from 100.
func amount(v float64, unit string) string {
	if unit == "%" && v > 99 && v < 100 {
		places := 1 - int(math.Floor(math.Log10(100-v)))
		text := strconv.FormatFloat(v, 'f', min(places, 6), 64)
		return strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	return Number(v)
}

// million is the size from which bytes are shown as MB.
const million = 1e6

// scaled converts a large value from bytes to MB.
func scaled(v Value) Value {
	if v.Unit == "bytes" && v.Least >= million {
		v.Median = v.Median / million
		v.Least = v.Least / million
		v.Most = v.Most / million
		v.Unit = "MB"
	}
	return v
}

// unit returns the suffix for a value. Counts and rates have none, because the
// figure's name specifies it.
func unit(v Value) string {
	switch v.Unit {
	case "", "1/s", "procedures":
		return ""
	}
	return " " + v.Unit
}

// String formats the median and the range, such as 99.2 (98.7..99.5). It adds a
// note if some runs lack the figure.
func (v Value) String() string {
	s := amount(v.Median, v.Unit)
	if least, most := amount(v.Least, v.Unit), amount(v.Most, v.Unit); least != most {
		s = fmt.Sprintf("%s (%s..%s)", s, least, most)
	}
	if v.Runs < v.Of {
		s += fmt.Sprintf(" [%d of %d runs]", v.Runs, v.Of)
	}
	return s
}

// plural returns a number with its noun.
func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%s %ss", Number(float64(n)), what)
}
