//go:build unix

package platform

import (
	"math"
	"syscall"
)

// OpenFileLimit returns how many files the process may have open. Go has already raised the soft
// limit to the hard one.
func OpenFileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
