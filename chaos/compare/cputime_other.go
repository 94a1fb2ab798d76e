//go:build !linux

package compare

import (
	"errors"
	"time"
)

// cpuTime requires Linux.
func cpuTime(int) (time.Duration, error) { return 0, errors.ErrUnsupported }
