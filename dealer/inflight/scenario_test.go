package inflight

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/testing/golden"
	"kleeblatt/internal/wamp"
)

func number(s string) (n uint64) {
	if _, err := fmt.Sscan(s, &n); err != nil {
		panic("no number: " + s)
	}
	return n
}

// Each file in testdata lists commands, followed by their output indented by two spaces:
//
//	session NAME NODE [uninterruptible] [limit N]
//	call CALLER REQUEST CALLEE
//	yield CALLEE INVOCATION     progress CALLEE INVOCATION     error CALLEE INVOCATION
//	cancel CALLER REQUEST MODE
//	leave NAME                  lost NODE
//	hold, flow                  frames wait from now on; they go on
//	records
func TestCallScenarios(t *testing.T) {
	golden.RunFiles(t, "testdata/*.txt", func(_ *testing.T, script string) string {
		w := newWorld()
		return golden.RunScript(script, w.act)
	})
}

func (w *world) act(cmd []string) []string {
	w.log = nil
	rest := strings.Join(cmd, " ")

	switch cmd[0] {
	case "session":
		limit := uint32(0)
		if i := strings.Index(rest, "limit "); i >= 0 {
			limit = uint32(number(rest[i+6:]))
		}
		w.join(cmd[1], int(number(cmd[2])), !strings.Contains(rest, "uninterruptible"), limit)
	case "call":
		w.call(w.sessions[cmd[1]], number(cmd[2]), w.sessions[cmd[3]])
	case "yield":
		w.answer(w.sessions[cmd[1]], number(cmd[2]), "RESULT")
	case "progress":
		w.answer(w.sessions[cmd[1]], number(cmd[2]), "PROGRESS")
	case "error":
		w.answer(w.sessions[cmd[1]], number(cmd[2]), "ERROR app.oops")
	case "cancel":
		mode, ok := wamp.ParseCancelMode([]byte(cmd[3]))
		if !ok {
			panic("no mode: " + cmd[3])
		}
		w.cancel(w.sessions[cmd[1]], number(cmd[2]), mode)
	case "leave":
		w.leave(w.sessions[cmd[1]])
	case "lost":
		w.lose(int(number(cmd[1])))
	case "hold":
		w.held = true
	case "flow":
		w.held = false
		w.flow()
	case "records":
		calls, invocations := w.records()
		w.log = append(w.log, fmt.Sprintf("%d calls, %d invocations", calls, invocations))
	default:
		panic("no such command: " + cmd[0])
	}

	return w.log
}
