package alarm

import (
	"strings"
	"testing"
)

func TestForgetAfterIsAdvisedOnlyWhereItActs(t *testing.T) {
	for peers, want := range map[int]bool{1: false, 2: true} {
		f := well()
		f.Now = noon
		f.Nodes = f.Nodes[:peers]
		f.Nodes[0].State = Crashed

		began, _ := new(Tracker).Update(f)

		if len(began) != 1 {
			t.Fatalf("a crash raised %v, want one alarm", began)
		}
		if strings.Contains(began[0].Remedy, "forget_after") != want {
			t.Errorf("with %d peers, the remedy is %q; want advice of forget_after: %t", peers, began[0].Remedy, want)
		}
	}
}
