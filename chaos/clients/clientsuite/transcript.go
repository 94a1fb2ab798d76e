package clientsuite

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"
)

// A transcriptEntry is one thing that has happened in a scenario.
type transcriptEntry struct {
	source     *scenarioObject // nil for a step of the scenario
	kind       string          // "reply", an adapter's event, a proxy's observation, or the type of a message to a peer
	connNumber int             // for a proxy's observation: the number of the connection, from 1
	values     []any
	sinceStart time.Duration // since the start of the scenario
}

// A transcript is the growing list of a scenario's entries. It is safe for concurrent use.
type transcript struct {
	startedAt time.Time

	mu               sync.Mutex
	entries          []transcriptEntry
	entryAddedSignal chan struct{} // closed and replaced when an entry is added
}

func newTranscript() *transcript {
	return &transcript{startedAt: time.Now(), entryAddedSignal: make(chan struct{})}
}

func (t *transcript) add(e transcriptEntry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e.sinceStart = time.Since(t.startedAt)
	t.entries = append(t.entries, e)
	close(t.entryAddedSignal)
	t.entryAddedSignal = make(chan struct{})
}

// snapshot returns the entries so far, and a channel that is closed when there are more.
func (t *transcript) snapshot() ([]transcriptEntry, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entries, t.entryAddedSignal
}

// awaitEntry returns the first entry at or after the index from that accept accepts, and the index
// after it.
func (t *transcript) awaitEntry(
	ctx context.Context,
	from int,
	accept func(transcriptEntry) bool,
) (transcriptEntry, int, error) {
	for {
		entries, grown := t.snapshot()
		for ; from < len(entries); from++ {
			if accept(entries[from]) {
				return entries[from], from + 1, nil
			}
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return transcriptEntry{}, from, context.Cause(ctx)
		}
	}
}

// String returns the entries one per line. It leaves out the middle of a long transcript.
func (t *transcript) String() string { return t.text(150) }

func (t *transcript) fullText() string { return t.text(math.MaxInt) }

// text returns this many entries from each end.
func (t *transcript) text(shown int) string {
	entries, _ := t.snapshot()
	var text strings.Builder
	for i, e := range entries {
		switch {
		case i < shown || i >= len(entries)-shown:
			fmt.Fprintf(&text, "%8.3f  %s\n", e.sinceStart.Seconds(), e)
		case i == shown:
			fmt.Fprintf(&text, "          (%d more entries)\n", len(entries)-2*shown)
		}
	}
	return text.String()
}

func (e transcriptEntry) String() string {
	switch {
	case e.source == nil:
		return e.kind
	case e.connNumber > 0:
		return fmt.Sprintf("      %s#%d %s%s", e.source.name, e.connNumber, e.kind, formatValues(e.values))
	case message(e.values).typeName() == e.kind:
		return fmt.Sprintf("    %s gets%s", e.source.name, formatValues(e.values))
	}
	return fmt.Sprintf("    %s %s%s", e.source.name, e.kind, formatValues(e.values))
}
