package wire

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"
)

// The hand-written encoder produces standard MessagePack headers, so a node that decodes them with
// the library can read them.
func TestFrameHeadersAreMsgpack(t *testing.T) {
	for shift := range 64 {
		for _, v := range []uint64{1<<shift - 1, 1 << shift, 1<<shift + 1} {
			b := appendUint(nil, v)
			if want := msgp.AppendUint64(nil, v); !bytes.Equal(b, want) {
				t.Errorf("%d is written as % x, want % x", v, b, want)
			}
			r := Reader{Unread: append(b, 7)}
			if got := r.ReadUint(1<<64 - 1); got != v || r.HasFailed || len(r.Unread) != 1 {
				t.Errorf("%d is read as %d, %d octets are left", v, got, len(r.Unread))
			}
			r = (Reader{Unread: b})
			if (v > 0 && r.ReadUint(v-1) != 0) || (v > 0 && !r.HasFailed) {
				t.Errorf("%d passes a limit of %d", v, v-1)
			}
		}
	}
	for n := range 300 {
		s := []byte(strings.Repeat("x", n))
		b := appendText(nil, s)
		if want := msgp.AppendStringFromBytes(nil, s); !bytes.Equal(b, want) {
			t.Errorf("a text of %d octets is written as % x, want % x", n, b, want)
		}
		r := Reader{Unread: append(b, 7)}
		if got := r.ReadText(); !bytes.Equal(got, s) || r.HasFailed || len(r.Unread) != 1 {
			t.Errorf("a text of %d octets is read as %q", n, got)
		}
		r = (Reader{Unread: b[:n/2]})
		if r.ReadText() != nil || !r.HasFailed {
			t.Errorf("half of a text of %d octets is taken", n)
		}
	}
}
