package eventstore

import "testing"

func TestQuietInterval(t *testing.T) {
	current := Node{Status: Status{Workers: 1}}
	for name, c := range map[string]struct {
		grace int64
		peer  Node
		want  int64
	}{
		"default":     {30, current, 58},
		"short grace": {3, current, 4},
		"long grace":  {60, current, 60},
	} {
		s := New(Config{ResumeGrace: c.grace * second}, nil)
		s.nodeList = []*sourceNode{{Node: current}, {Node: c.peer}}
		if _, got := s.positionIntervals(); got != c.want*second {
			t.Errorf("%s: got %d s, want %d s", name, got/second, c.want)
		}
	}
}
