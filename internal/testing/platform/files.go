package platform

import "testing"

// NeedOpenFiles skips a test unless the process may have n files open.
func NeedOpenFiles(t testing.TB, n int) {
	t.Helper()
	if limit := OpenFileLimit(); limit < n {
		t.Skipf("needs a limit of %d open files, but ulimit -Hn is %d", n, limit)
	}
}

// filesPerParallelTest is an allowance for a test that runs a cluster and its clients.
const filesPerParallelTest = 256

// LimitParallel returns n, or fewer if the limit on open files is too low for n tests that run
// nodes in this process. A node refuses clients when its process runs out of descriptors.
func LimitParallel(n int) int { return max(min(n, OpenFileLimit()/filesPerParallelTest), 1) }
