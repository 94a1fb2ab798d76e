package outbox

import (
	"errors"
	"runtime"
	"strconv"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	engine "kleeblatt/internal/client"
	sender "kleeblatt/internal/client/outbox"
)

const senders, recordsPerSender = 32, 10

// sendConcurrently returns the values of the accepted records by their keys. The other records must
// fail with ErrFull. All values have four digits.
func sendConcurrently(t *testing.T, box *Outbox) map[string]string {
	var mu sync.Mutex
	accepted := map[string]string{}

	var running sync.WaitGroup
	for s := range senders {
		running.Go(func() {
			for i := range recordsPerSender {
				value := 1000 + s*recordsPerSender + i
				key, err := box.Send(value)

				mu.Lock()
				if err == nil {
					accepted[key] = strconv.Itoa(value)
				} else if !errors.Is(err, ErrFull) {
					t.Errorf("Send(%d): %v", value, err)
				}
				mu.Unlock()
			}
		})
	}

	running.Wait()
	return accepted
}

func TestConcurrentSendersShareCommits(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // otherwise the count depends on the speed of the disk
	const total, chargedBytes = senders * recordsPerSender, 4 + 64

	for _, c := range []struct {
		name         string
		maxBytes     int64
		isDiskFull   bool
		wantAccepted int
	}{
		{name: "all records fit", wantAccepted: total},
		{name: "MaxBytes is reached within a commit", maxBytes: 45 * chargedBytes, wantAccepted: 45},
		{name: "the commits fail", isDiskFull: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := newPath(t)
			disk := &fullDisk{store: must(openStore(path, testOwner))}
			disk.isFull.Store(c.isDiskFull)
			firstCommit := disk.txID
			box := &Outbox{must(sender.Open(engine.FromPublic(dialOffline(t)), disk,
				sender.Options{Procedure: procedure, MaxBytes: c.maxBytes}))}

			accepted := sendConcurrently(t, box)
			pending := box.Status().Pending
			must(0, box.Close())

			if len(accepted) != c.wantAccepted || pending != c.wantAccepted {
				t.Errorf("%d records were accepted and %d are pending, want %d", len(accepted), pending, c.wantAccepted)
			}
			if commits := disk.txID - firstCommit; commits > total/4 {
				t.Errorf("%d records of %d senders took %d commits, want at most %d", total, senders, commits, total/4)
			}

			stored := map[string]string{}
			must(0, readIntactRecords(path, testOwner, func(r sender.Record) { stored[r.Key] = string(r.Value) }))
			if diff := cmp.Diff(accepted, stored); diff != "" {
				t.Errorf("records in the file (-accepted +stored):\n%s", diff)
			}
		})
	}
}
