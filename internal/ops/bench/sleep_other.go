//go:build !linux

package bench

import "time"

// pinThread does nothing on this platform.
func pinThread() (release func()) { return func() {} }

// preciseSleep sleeps for d, with the precision of Go's timers.
func preciseSleep(d time.Duration) { time.Sleep(d) }
