//go:build !portable

package transport

import (
	"testing"

	"github.com/gobwas/ws"

	"kleeblatt/internal/base/deflate"
	"kleeblatt/internal/wamp"
)

func TestAllocCompression(t *testing.T) {
	for _, mode := range []Compression{CompressOn, CompressContext} {
		l := bareLoop(t, &hooks{})
		c := l.sink(devNull(t), WebSocket, wamp.MsgPack)
		c.ensureExtraState().deflateState = &deflateState{
			windowBits:            deflate.MaxWindowBits,
			serverContextTakeover: true,
			clientContextTakeover: true,
		}
		SetCompression(l, c.id(), mode)

		msg := prose(5000)
		ids := []ConnID{c.id(), c.id()}
		in := compressedFrame(ws.OpBinary, true, deflated(msg))
		var buf []byte
		step := func() {
			buf = append(buf[:0], in...)
			l.feedInput(c, buf)
			l.Fanout(ids, msg)
			l.flush()
		}

		if n := testing.AllocsPerRun(100, step); n != 0 {
			t.Errorf("mode %d: inflating and compressing made %v allocations, want none", mode, n)
		}
		if l.counters.messagesIn < 100 {
			t.Errorf("mode %d: the loop received %d messages, want at least 100", mode, l.counters.messagesIn)
		}
	}
}
