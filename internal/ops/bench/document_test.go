package bench

import (
	"encoding/json"
	"reflect"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// TestDocument checks that the document has the same content in every serializer, and that
// receivers find its stamp.
func TestDocument(t *testing.T) {
	reference := OrdersPayload(wamp.JSON, paddedStampText(stampBytes), 20)
	if !json.Valid(reference.Raw) {
		t.Fatalf("invalid JSON: %s", reference.Raw)
	}
	want, _ := codec.ReadPayload(wamp.JSON, reference)
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		p := locateStamp(OrdersPayload(s, paddedStampText(stampBytes), 20))
		if got, _ := codec.ReadPayload(s, p.Payload); !reflect.DeepEqual(got, want) {
			t.Errorf("%v: got %v, want %v", s, got, want)
		}
		sent := messageStamp{senderIndex: 3, seq: 4, dueAt: 5}
		p.writeStamp(sent)
		if got, ok := readStamp(p.Raw); !ok || got != sent {
			t.Errorf("%v: got the stamp %v, want %v", s, got, sent)
		}
	}
}
