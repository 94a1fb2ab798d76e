package telemetry

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/base/logsample"
	"kleeblatt/internal/session"
)

// Each address gets one log line, and further requests are counted.
func TestRejectedAdminRequestsAreSampled(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	to := slog.New(slog.NewTextHandler(&log, nil))
	l := ClientLog{Log: to, Sampler: logsample.New(to)}
	for i := range 50 {
		l.LogAdminRejection(fmt.Sprintf("192.0.2.%d:4711", 1+i%2), nil)
		l.LogAdminRejection("192.0.2.1:4711", errors.New("token: too short"))
	}
	l.Sampler.Close()
	logged := func(words ...string) bool {
		for line := range strings.Lines(log.String()) {
			if !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(line, w) }) {
				return true
			}
		}
		return false
	}
	const rejected, unusable = "admin request rejected: missing or wrong token", "the admin token file is unusable"
	if !logged("WARN", rejected, "address=192.0.2.2:4711") || !logged("repeated: "+rejected, "times=48 addresses=2") ||
		!logged("ERROR", unusable, "too short") || !logged("repeated: "+unusable, "times=49") ||
		strings.Count(log.String(), "\n") != 5 {
		t.Errorf("the log has:\n%s", &log)
	}
}

// BenchmarkSessionEnd measures the logging of one session's end when many end at once.
func BenchmarkSessionEnd(b *testing.B) {
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	l := ClientLog{Log: log, Sampler: logsample.New(log)}
	defer l.Sampler.Close()
	b.ReportAllocs()
	for i := uint64(1); b.Loop(); i++ {
		v := NewClient("192.0.2.7:4711", false, 1)
		v.address[13] = byte(i)
		l.LogSessionEnd(&session.End{
			Cause:   session.EndConnectionLost,
			Session: i,
			Realm:   "realm1",
			AuthID:  "joe",
			Lost:    syscall.ECONNRESET,
		}, &v, 2)
	}
}
