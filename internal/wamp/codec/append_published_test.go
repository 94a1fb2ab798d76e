package codec

import (
	"bytes"
	"testing"

	"kleeblatt/internal/wamp"
)

func TestAppendPublishedFast(t *testing.T) {
	receipt := []byte("a-receipt")
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		details := AppendPublishedDetails([]byte("x"), s, receipt)[1:]
		for _, id := range []uint64{1, 200, 300, 70_000, wamp.MaxID} {
			got := AppendPublishedFast([]byte("x"), s, id, wamp.MaxID+1-id, details)[1:]

			if want := AppendPublishedWithDetails(nil, s, id, wamp.MaxID+1-id, receipt, ""); !bytes.Equal(got, want) {
				t.Errorf("%v, request %d: got %q, want %q", s, id, got, want)
			}
		}
	}
}
