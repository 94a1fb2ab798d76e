package codec_test

import (
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func TestBarrierOfZeroIsSentOnlyOnRequest(t *testing.T) {
	for _, test := range []struct {
		message []byte
		want    string
	}{
		{codec.AppendSubscribeWithOptions(nil, wamp.JSON, 1, &codec.SubscribeOptions{}, "t"), `[32,1,{},"t"]`},
		{
			codec.AppendSubscribeWithOptions(nil, wamp.JSON, 1, &codec.SubscribeOptions{SendsZeroBarrier: true}, "t"),
			`[32,1,{"x_barrier":0},"t"]`,
		},
		{
			codec.AppendRegister(nil, wamp.JSON, 1, &codec.RegisterOptions{SendsZeroBarrier: true}, "p"),
			`[64,1,{"x_barrier":0},"p"]`,
		},
	} {
		if string(test.message) != test.want {
			t.Errorf("got %s, want %s", test.message, test.want)
		}
	}
}
