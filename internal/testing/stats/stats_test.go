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
