//go:build !darwin && !linux

package transport

// limitUnsentBytes does nothing, because this system has no TCP_NOTSENT_LOWAT.
func limitUnsentBytes(uintptr) {}
