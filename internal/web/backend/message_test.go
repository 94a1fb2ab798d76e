package backend

import (
	"runtime"
	"strings"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func TestResponseMayNestAsDeeplyAsAMessage(t *testing.T) {
	deepest := strings.Repeat("[", codec.MaxDepth) + strings.Repeat("]", codec.MaxDepth)

	if _, err := decodeResponse([]byte(`{"args":` + deepest + `}`)); err != nil {
		t.Errorf("a result with %d levels: %v", codec.MaxDepth, err)
	}

	_, err := decodeResponse([]byte(`{"args":[` + deepest + `]}`))
	if err == nil || !strings.Contains(err.Error(), "nested too deeply") {
		t.Errorf("a result with one more level gave the error %v, want one about its depth", err)
	}
}

// encoding/json would make further copies, and take most of the time of a large call.
func TestLargePayloadIsCopiedOnceInEachDirection(t *testing.T) {
	args := "[" + strings.Repeat(`{"a":"text"},`, 100_000) + "1]"
	call := &route.HTTPCall{Serializer: wamp.JSON, Payload: codec.Payload{N: 1, Raw: []byte(args)}}
	response := []byte(`{"args":` + args + `}`)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, encodeErr := encodeCall(call, nil)
	_, decodeErr := decodeResponse(response)
	runtime.ReadMemStats(&after)

	if encodeErr != nil || decodeErr != nil {
		t.Fatalf("encoding gave the error %v, and decoding %v", encodeErr, decodeErr)
	}
	if copies := float64(after.TotalAlloc-before.TotalAlloc) / float64(len(args)); copies > 2.5 {
		t.Errorf("a call and its result have allocated %.1f times the size of the payload, want 2", copies)
	}
}
