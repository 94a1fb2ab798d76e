//go:build !unix

package platform

import "math"

// OpenFileLimit returns a large number, because this system has no limit on open files.
func OpenFileLimit() int { return math.MaxInt32 }
