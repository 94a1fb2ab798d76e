package main

import (
	"context"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"kleeblatt/internal/telemetry"
)

const (
	// lookEvery is how often a node looks whether it has memory to give back, and quietLooks how many looks in a row find it quiet before it
	// does: a crowd that joins makes no such pause.
	lookEvery  = time.Second
	quietLooks = 2
	// quietBytes may be allocated between two looks in a quiet node. Messages on their way allocate nothing.
	quietBytes = 1 << 20
	// spareBytes is what is not worth a collection, besides a quarter of what is in use.
	spareBytes = 4 << 20
)

// spare decides when a node gives memory back. The collector comes when the heap has doubled, and to a node that has become quiet it does not come:
// thousands of idle sessions would go on to take twice what they need.
type spare struct {
	seen  uint64 // bytes allocated since the process began, at the last look
	given uint64 // the same when memory was given back
	quiet int    // looks in a row
}

// due takes the bytes allocated since the process began, and those that were in use after the last collection.
func (s *spare) due(allocated, used uint64) bool {
	if allocated-s.seen > quietBytes {
		s.quiet = 0
	} else {
		s.quiet++
	}
	s.seen = allocated
	if s.quiet < quietLooks || allocated-s.given < used/4+spareBytes {
		return false
	}
	s.given = allocated
	return true
}

// giveBack returns memory that is not used to the system until ctx is done. That needs a collection, which
// GOGC=off forbids.
func giveBack(ctx context.Context) {
	if os.Getenv("GOGC") == "off" {
		return
	}
	t := time.NewTicker(lookEvery)
	defer t.Stop()
	read := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var s spare
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		metrics.Read(read)
		if s.due(read[0].Value.Uint64(), read[1].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
}

// limitMemory makes the garbage collector keep the node within what its container may have, less a tenth for
// what the collector does not count. GOMEMLIMIT wins. system is the root of the file system.
func limitMemory(system fs.FS, log *slog.Logger) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	if most := telemetry.ContainerMemory(system); most > 0 {
		limit := most / 10 * 9
		debug.SetMemoryLimit(limit)
		log.Info("memory limit set from the container's limit", "container", most, "limit", limit)
	}
}

// maxHeadroom exceeds the program's code and constants, about 25 MiB, plus what the heap overshoots during a collection.
const maxHeadroom = 48 << 20

// leaveHeadroom lowers the collector's limit below GOMEMLIMIT by a fifth, at most maxHeadroom. The collector does not count the
// program itself, so the resident memory of a busy node would otherwise exceed GOMEMLIMIT.
func leaveHeadroom() {
	limit := debug.SetMemoryLimit(-1)
	if os.Getenv("GOMEMLIMIT") != "" && limit != math.MaxInt64 {
		debug.SetMemoryLimit(limit - min(limit/5, maxHeadroom))
	}
}
