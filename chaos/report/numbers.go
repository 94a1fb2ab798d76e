package report

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Number is a number with three significant digits, thousands apart. Whole numbers below 10,000 keep all of theirs.
func Number(v float64) string {
	if v == 0 {
		return "0"
	}
	if math.Abs(v) < 10_000 && v == math.Trunc(v) {
		return thousands(strconv.FormatFloat(v, 'f', 0, 64))
	}
	return digits(v, 3)
}

// digits is a number with n significant digits.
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

// short is a number for a narrow place, such as 7.2k.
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

// amount is a number of that unit, without the unit. A share just below 100 % is not rounded up to it: what is
// missing has two digits.
func amount(v float64, unit string) string {
	if unit == "%" && v > 99 && v < 100 {
		places := 1 - int(math.Floor(math.Log10(100-v)))
		text := strconv.FormatFloat(v, 'f', min(places, 6), 64)
		return strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	return Number(v)
}

// million is from where on bytes are told in millions.
const million = 1e6

// scaled is a value in the unit that people use for its size.
func scaled(v Value) Value {
	if v.Unit == "bytes" && v.Least >= million {
		v.Median, v.Least, v.Most, v.Unit = v.Median/million, v.Least/million, v.Most/million, "MB"
	}
	return v
}

// unit is what stands behind a number: names say what is counted, and per second.
func unit(v Value) string {
	switch v.Unit {
	case "", "1/s", "procedures":
		return ""
	}
	return " " + v.Unit
}

// String is a value for people: 99.2 (98.7..99.5). One that some runs lack says so.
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

// brief is the median alone, with its unit.
func brief(v Value) string { v = scaled(v); return amount(v.Median, v.Unit) + unit(v) }

// plural returns a number with its noun.
func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%s %ss", Number(float64(n)), what)
}
