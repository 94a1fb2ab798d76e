//go:build !unix && !slim

package plugin

import "time"

var processStart = time.Now()

// cpuTime returns the elapsed time in place of the CPU time that this process has used.
func cpuTime() time.Duration { return time.Since(processStart) }
