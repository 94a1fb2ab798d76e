package spelling

import "testing"

func TestDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		d    int
	}{{"", "", 0}, {"a", "", 1}, {"listen", "lisen", 1}, {"realm", "relam", 2}, {"kitten", "sitting", 3}} {
		if got := Distance(c.a, c.b); got != c.d {
			t.Errorf("the distance between %q and %q is %d, want %d", c.a, c.b, got, c.d)
		}
	}
}
