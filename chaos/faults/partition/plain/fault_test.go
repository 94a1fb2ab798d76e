package plain

import "testing"

func TestWhatAFaultSeparates(t *testing.T) {
	for name, c := range map[string]struct {
		fault           Fault
		other           int // the peer of node 0
		touches, severs bool
	}{
		"within a side":   {Fault{Side: []int{0, 1}}, 1, false, false},
		"outside a side":  {Fault{Side: []int{2}}, 1, false, false},
		"across":          {Fault{Side: []int{0, 1}}, 2, true, true},
		"across, no UDP":  {Fault{Side: []int{0, 1}, KeepsTCP: true}, 2, true, false},
		"a relayed pair":  {Fault{Side: []int{0, 1}, IsPair: true}, 1, true, false},
		"beside the pair": {Fault{Side: []int{0, 1}, IsPair: true}, 2, false, false},
	} {
		if got := c.fault.touches(0, c.other); got != c.touches {
			t.Errorf("%s: touches is %v, want %v", name, got, c.touches)
		}
		if got := c.fault.severs(0, c.other); got != c.severs {
			t.Errorf("%s: severs is %v, want %v", name, got, c.severs)
		}
	}
}
