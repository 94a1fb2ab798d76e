package price

import (
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestAgainst(t *testing.T) {
	committed := Text([]Price{{"call", 10_000}, {"call, one at a time", 20_000}})
	for _, c := range []struct {
		now  []Price
		want string
	}{
		{[]Price{{"call", 10_290}, {"call, one at a time", 19_500}}, ""},
		{[]Price{{"call", 10_310}}, "call costs 10310 instructions, 3.1 % more than the baseline of 10000"},
		{[]Price{{"publish", 1}}, "publish costs 1 instructions, and has no baseline"},
	} {
		err := Against(committed, c.now)
		if (c.want == "" && err != nil) || (c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), c.want))) {
			t.Errorf("%v: %v, want %q", c.now, err, c.want)
		}
	}
}

func TestTotal(t *testing.T) {
	file := testutil.TempFile(t, "callgrind.out", "events: Ir\nfn=(1) main\n1 7\n\ntotals: 12345\n")
	if n, err := total(file); n != 12345 || err != nil {
		t.Errorf("%d, %v; want 12345", n, err)
	}
}
