package swim

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// TestPortChecksAreNoWarning checks that a connection that closes without sending data, such as a
// port check, is not logged.
func TestPortChecksAreNoWarning(t *testing.T) {
	var log bytes.Buffer
	l := newLibraryLog(slog.New(slog.NewTextHandler(&log, nil)))

	l.stdLogger.Print(`[ERR] memberlist: discarding stream with unacceptable label "": from=127.0.0.1:37024`)
	if log.Len() > 0 {
		t.Errorf("a port check was logged: %s", &log)
	}

	l.stdLogger.Print(`[ERR] memberlist: discarding stream with unacceptable label "other": from=127.0.0.1:37024`)
	if !strings.Contains(log.String(), "level=WARN") {
		t.Errorf("a node of another cluster was not logged: %q", log.String())
	}
}
