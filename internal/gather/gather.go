package gather

import (
	"context"
	"hash/maphash"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

const (
	// Every is how often a summary is written of what goes on.
	Every = time.Minute
	// Lines is how many lines of their own the events of one kind get within that time.
	Lines = 10

	toldMax      = 10 * Lines // sources that are remembered because they had a line of their own
	addressesMax = 1000       // how far addresses are counted
	kindsMax     = 64
	// others stands for all kinds above that bound.
	others = "other events"
)

// Log decides which events get a line of their own. nil gives one to each.
type Log struct {
	to   *slog.Logger
	seed maphash.Seed

	mu     sync.Mutex // guards what is below
	kinds  map[string]*kind
	timer  *time.Timer // runs while there are kinds
	closed bool
}

// kind is what is known of events of one kind since the last summary.
type kind struct {
	level     slog.Level
	lines     int                 // events that had a line of their own
	told      map[uint64]bool     // whose they were, also earlier; true: there was another event of that source
	times     int                 // events without a line
	addresses map[uint64]struct{} // where those came from
}

// source is who gets one line for each kind.
type source struct {
	address uint64
	who     string
}

// New returns a Log whose summaries go to a logger.
func New(to *slog.Logger) *Log {
	return &Log{to: to, seed: maphash.MakeSeed(), kinds: map[string]*kind{}}
}

// Own says whether an event gets a line of its own. The caller writes it. what is the event in words, for the
// summary: these have to be few, and nothing that a client has written. address stands for where the client is,
// and who tells the clients of one address apart.
func (l *Log) Own(level slog.Level, what string, address uint64, who string) bool {
	if l == nil {
		return true
	}
	if !l.to.Enabled(context.Background(), level) {
		return false
	}
	from := maphash.Comparable(l.seed, source{address, who})
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	k := l.kindOf(level, what)
	_, told := k.told[from]
	if !told && k.lines < Lines && len(k.told) < toldMax {
		k.lines++
		k.told[from] = false
		return true
	}
	if told {
		k.told[from] = true
	}
	k.times++
	if len(k.addresses) < addressesMax {
		k.addresses[address] = struct{}{}
	}
	return false
}

func (l *Log) kindOf(level slog.Level, what string) *kind {
	if l.kinds[what] == nil && len(l.kinds) >= kindsMax {
		what = others
	}
	k := l.kinds[what]
	if k == nil {
		k = &kind{level: level, told: map[uint64]bool{}, addresses: map[uint64]struct{}{}}
		l.kinds[what] = k
	}
	if l.timer == nil {
		l.timer = time.AfterFunc(Every, l.sum)
	}
	return k
}

// Close writes the last summary.
func (l *Log) Close() {
	l.mu.Lock()
	l.closed = true
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	l.sum()
}

// sum writes a line for each kind of which events were counted, and forgets the others.
func (l *Log) sum() {
	type line struct {
		level            slog.Level
		what             string
		times, addresses int
	}
	var lines []line
	l.mu.Lock()
	for _, what := range slices.Sorted(maps.Keys(l.kinds)) {
		k := l.kinds[what]
		if k.times == 0 {
			delete(l.kinds, what)
			continue
		}
		lines = append(lines, line{k.level, what, k.times, len(k.addresses)})
		k.begin()
	}
	switch {
	case l.timer == nil:
	case len(l.kinds) > 0 && !l.closed:
		l.timer.Reset(Every)
	default:
		l.timer = nil
	}
	l.mu.Unlock()
	for _, x := range lines { // without the lock: whoever reads the log may be slow
		l.to.Log(context.Background(), x.level, "repeated: "+x.what, "times", x.times, "addresses", x.addresses)
	}
}

// begin counts anew. Who had a line of its own and was silent since gets one again.
func (k *kind) begin() {
	k.lines, k.times = 0, 0
	clear(k.addresses)
	for from, again := range k.told {
		if again {
			k.told[from] = false
		} else {
			delete(k.told, from)
		}
	}
}

// Clip cuts a text that a client has written to a length, between two characters.
func Clip(text string, most int) string {
	if len(text) > most {
		end := most
		for end > 0 && !utf8.RuneStart(text[end]) {
			end--
		}
		text = text[:end] + "…"
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
