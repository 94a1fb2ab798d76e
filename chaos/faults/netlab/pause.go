package netlab

import (
	"context"
	"time"

	"kleeblatt/internal/testing/task"
)

// Pause sleeps for d. If ctx ends first, it returns the cause.
func Pause(ctx context.Context, d time.Duration) error { return task.Pause(ctx, d) }
