package bench

import (
	"runtime"
	"syscall"
	"time"
)

// pinThread locks the goroutine to its thread for preciseSleep, until release is called. Go's
// timers are late by up to a millisecond. The kernel's are ten times more precise, but block a
// thread.
func pinThread() (release func()) {
	runtime.LockOSThread()
	return runtime.UnlockOSThread
}

// preciseSleep sleeps for d, or less if a signal interrupts it.
func preciseSleep(d time.Duration) {
	t := syscall.NsecToTimespec(int64(d))
	syscall.Nanosleep(&t, nil)
}
