package gather

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// book is a log of which only messages and attributes are kept.
func book(level slog.Level) (*Log, *slog.Logger, *bytes.Buffer) {
	b := &bytes.Buffer{}
	plain := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	to := slog.New(slog.NewTextHandler(b, &slog.HandlerOptions{Level: level, ReplaceAttr: plain}))
	return New(to), to, b
}

// The first ones are named, and a minute later one line says how many more there were, and from where.
func TestManyEventsOfOneKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, to, b := book(slog.LevelInfo)
		deny := func(address uint64, who string) {
			if l.Own(slog.LevelWarn, "login refused", address, who) {
				to.Warn("login refused", "who", who)
			}
		}
		want := func(when, text string) {
			t.Helper()
			synctest.Wait()
			if got := b.String(); got != text {
				t.Errorf("%s the log says\n%swant\n%s", when, got, text)
			}
			b.Reset()
		}
		const joe, ann = "level=WARN msg=\"login refused\" who=joe\n", "level=WARN msg=\"login refused\" who=ann\n"
		for range 5 {
			deny(1, "joe")
		}
		deny(1, "ann")
		deny(2, "joe")
		want("at first", joe+ann+joe)
		<-time.After(Every)
		want("after a minute", "level=WARN msg=\"repeated: login refused\" times=4 addresses=1\n")
		deny(1, "joe") // who has never stopped
		deny(1, "ann")
		want("then", ann)
		<-time.After(Every)
		want("after two minutes", "level=WARN msg=\"repeated: login refused\" times=1 addresses=1\n")
		<-time.After(2 * Every)
		want("in silence", "")
		deny(1, "joe")
		want("after the silence", joe)
		deny(1, "joe")
		l.Close()
		want("at the end", "level=WARN msg=\"repeated: login refused\" times=1 addresses=1\n")
	})
}

// However many addresses, names and kinds somebody makes up, lines and memory have a bound.
func TestFloodHasABound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, b := book(slog.LevelInfo)
		lines := 0
		for i := range 200_000 {
			if l.Own(slog.LevelWarn, "login refused", uint64(i), fmt.Sprint("user", i)) {
				lines++
			}
		}
		if lines != Lines {
			t.Errorf("%d lines at once, want %d", lines, Lines)
		}
		for i := range 10 * kindsMax {
			l.Own(slog.LevelWarn, fmt.Sprint("kind ", i), 1, "")
		}
		if k := l.kinds["login refused"]; len(l.kinds) > kindsMax+1 || len(k.addresses) > addressesMax || len(k.told) > toldMax {
			t.Errorf("%d kinds, %d addresses and %d sources are kept", len(l.kinds), len(k.addresses), len(k.told))
		}
		l.Close()
		if got := b.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "times=199990 addresses=1000") || !strings.Contains(got, others) {
			t.Errorf("the summary is\n%s", got)
		}
	})
}

func TestLevelThatIsOff(t *testing.T) {
	l, _, _ := book(slog.LevelWarn)
	if l.Own(slog.LevelInfo, "session ended", 1, "") || len(l.kinds) > 0 {
		t.Error("something is kept for a log that does not want it")
	}
}

// BenchmarkGathered is what one event more of a storm costs.
func BenchmarkGathered(b *testing.B) {
	l, _, _ := book(slog.LevelInfo)
	defer l.Close()
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		l.Own(slog.LevelInfo, "session ended: connection lost", uint64(i%5000), "joe")
	}
}
