//go:build !unix

package bench

import "time"

// processCPUTime returns 0, because the CPU time is unknown on this platform.
func processCPUTime() time.Duration { return 0 }
