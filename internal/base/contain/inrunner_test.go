package contain

import "testing"

func inRunnerAtDepth(depth int) bool {
	if depth == 0 {
		return InRunner()
	}
	return inRunnerAtDepth(depth - 1)
}

func TestInRunner(t *testing.T) {
	r := NewRunner(func() {
		for depth := range 200 {
			if !inRunnerAtDepth(depth) {
				t.Errorf("InRunner is false %d calls below the runner's function", depth)
			}
		}

		Isolate(func() {
			if InRunner() {
				t.Error("InRunner is true on another goroutine")
			}
		})
	})
	defer r.Close()

	r.Run()

	if InRunner() {
		t.Error("InRunner is true after the call")
	}
}
