package swim

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"log/slog"
	"sync"
	"time"
)

// maxLogLinesPerSecond limits the log output of serf and memberlist, because a misconfigured or
// hostile host can cause one line per packet.
const maxLogLinesPerSecond = 20

// libraryLog forwards the log lines of serf and memberlist to slog. The libraries prefix each line
// with a level in brackets. libraryLog lowers that level by one step, because the libraries log
// routine events, such as a lost ping, as errors.
type libraryLog struct {
	logger    *slog.Logger
	stdLogger *log.Logger

	mu                sync.Mutex
	currentUnixSecond int64
	linesThisSecond   int
	droppedLines      int
}

func newLibraryLog(to *slog.Logger) *libraryLog {
	if to == nil {
		to = slog.New(slog.DiscardHandler)
	}
	l := &libraryLog{logger: to}
	l.stdLogger = log.New(l, "", 0)
	return l
}

// levelBelowDebug is the log level for the debug and trace lines of serf and memberlist.
const levelBelowDebug = slog.LevelDebug - 4

var logLevelsByPrefix = []struct {
	prefix string
	level  slog.Level
}{
	{"[ERR] ", slog.LevelWarn},
	{"[ERROR] ", slog.LevelWarn},
	{"[WARN] ", slog.LevelInfo},
	{"[INFO] ", slog.LevelDebug},
	{"[DEBUG] ", levelBelowDebug},
	{"[TRACE] ", levelBelowDebug},
}

// unlabeledStreamMessage is the message that memberlist logs for a TCP connection that does not
// start with the cluster's label. Usually another process has only checked whether the port is
// open, as nodes on the same machine do (see removeOwnAddrs), so the message is logged at debug
// level. So are errForeignCluster and errNameTaken, because an Event already reports them, and
// errUnknownOrigin, which can occur in an ordinary join.
var unlabeledStreamMessage = []byte(`discarding stream with unacceptable label ""`)

// Write is called by log.Logger with one line.
func (l *libraryLog) Write(line []byte) (int, error) {
	n := len(line)
	level := slog.LevelInfo
	text := bytes.TrimSpace(line)
	for _, v := range logLevelsByPrefix {
		if rest, ok := bytes.CutPrefix(text, []byte(v.prefix)); ok {
			level = v.level
			text = rest
			break
		}
	}

	for _, known := range [][]byte{
		[]byte(errForeignCluster.Error()), []byte(errNameTaken.Error()), []byte(errUnknownOrigin.Error()),
		unlabeledStreamMessage,
	} {
		if bytes.Contains(text, known) {
			level = min(level, slog.LevelDebug)
		}
	}

	ctx := context.Background()
	if !l.logger.Enabled(ctx, level) {
		return n, nil
	}
	if dropped, ok := l.allowLine(time.Now().Unix()); ok {
		if dropped > 0 {
			l.logger.Log(ctx, slog.LevelInfo, fmt.Sprintf("gossip: %d log lines suppressed", dropped))
		}
		l.logger.Log(ctx, level, string(text))
	}
	return n, nil
}

// allowLine reports whether another log line may be written in this second. dropped is the number
// of lines that were suppressed in the previous period.
func (l *libraryLog) allowLine(second int64) (dropped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if second != l.currentUnixSecond {
		l.currentUnixSecond = second
		l.linesThisSecond = 0
		dropped = l.droppedLines
		l.droppedLines = 0
	}

	if l.linesThisSecond == maxLogLinesPerSecond {
		l.droppedLines++
		return 0, false
	}
	l.linesThisSecond++
	return dropped, true
}
