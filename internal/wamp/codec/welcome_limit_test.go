package codec

import (
	"bytes"
	"testing"

	"kleeblatt/internal/wamp"
)

func TestLowerMessageLimit(t *testing.T) {
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		welcome := func(limit uint64) []byte {
			return AppendWelcome(nil, s, 7,
				&WelcomeDetails{AuthID: "x_limits", Limits: WelcomeLimits{MessageBytes: limit}})
		}

		for announced, want := range map[uint64]uint64{16 << 20: 1000, 100: 100, 0: 0} {
			if got := LowerMessageLimit(s, welcome(announced), 1000); !bytes.Equal(got, welcome(want)) {
				t.Errorf("lowering %d to 1000 returned %q, want %q", announced, got, welcome(want))
			}
		}
	}
}
