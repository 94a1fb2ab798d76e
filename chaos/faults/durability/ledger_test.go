package durability

import "testing"

func TestCheckLatest(t *testing.T) {
	for name, c := range map[string]struct {
		writes  []write
		allowed map[int]bool
	}{
		"never written": {nil, map[int]bool{0: true}},
		"recent":        {[]write{{value: 1}}, map[int]bool{0: true, 1: true}},
		"replaced": {
			[]write{{value: 1, required: true}, {value: 2, required: true}, {value: 3}}, map[int]bool{2: true, 3: true},
		},
		"cleared":          {[]write{{value: 1, required: true}, {required: true}}, map[int]bool{0: true}},
		"recently cleared": {[]write{{value: 1, required: true}, {}}, map[int]bool{0: true, 1: true}},
	} {
		for got := range 5 {
			if _, err := (&record{writes: c.writes}).checkLatest(got); (err == nil) != c.allowed[got] {
				t.Errorf("%s: the result for %d is %v", name, got, err)
			}
		}
	}
}

func TestCheckHistory(t *testing.T) {
	r := record{
		writes: []write{{value: 1, required: true}, {value: 2, required: true}, {value: 3}, {value: 4}, {value: 5}},
	}
	for _, got := range [][]int{{1, 2}, {1, 2, 4}, {2, 3, 4}, {3, 4, 5}} {
		if _, err := r.checkHistory(got, 3); err != nil {
			t.Error(err)
		}
	}
	for _, got := range [][]int{nil, {2, 3}, {2, 1}, {1, 3, 4}, {1, 2, 2}, {1, 2, 6}, {2, 4, 3}} {
		if _, err := r.checkHistory(got, 3); err == nil {
			t.Errorf("%v passes", got)
		}
	}
}
