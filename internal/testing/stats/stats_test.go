package stats

import "testing"

func TestQuantile(t *testing.T) {
	if got := Quantile([]float64{4, 1, 3, 2}, 0.5); got != 2 {
		t.Errorf("median %v", got)
	}
	if got := Quantile[float64](nil, 0.5); got != 0 {
		t.Errorf("quantile of no values: %v", got)
	}
}

func TestMedian(t *testing.T) {
	for want, values := range map[float64][]float64{0: nil, 2: {3, 1, 2}, 2.5: {4, 1, 3, 2}} {
		if got := Median(values); got != want {
			t.Errorf("median of %v: %v, want %v", values, got, want)
		}
	}
}
