//go:build !linux

package procfs

import (
	"errors"
	"time"
)

// CPUTime requires Linux.
func CPUTime(int) (time.Duration, error) { return 0, errors.ErrUnsupported }
