package transport

import (
	"testing"
	"time"
)

func TestClosingWatchWaitsOnlyForReaders(t *testing.T) {
	type progress = clientProgress
	for name, test := range map[string]struct {
		first, later progress
		isAwaited    bool
	}{
		"idle sleeper":           {progress{}, progress{ackedBytes: 50}, false},
		"sleeper with a backlog": {progress{waitingBytes: 1 << 20}, progress{waitingBytes: 1<<20 - 1000}, false},
		"sleeper that was busy":  {progress{mayBeBehind: true}, progress{mayBeBehind: true}, false},
		"slow reader":            {progress{waitingBytes: 1 << 20}, progress{waitingBytes: 1 << 19}, true},
		"reader of its kernel's buffer": {
			progress{mayBeBehind: true}, progress{mayBeBehind: true, receivedBytes: 6}, true,
		},
	} {
		w := &ClosingWatch{clients: map[any]*watchedClient{}}

		w.observe(name, test.first, false, 0)
		w.observe(name, test.later, false, int64(200*time.Millisecond))

		if wait := time.Duration(w.activeUntil); (wait >= time.Second) != test.isAwaited {
			t.Errorf("%s: the server waits for %v; want a second or more: %v", name, wait, test.isAwaited)
		}
	}
}
