package session

import (
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Nodes of 0.2 send these texts, and recognize the router's errors by them.
func TestErrorFramesKeepTheTextsOfOlderNodes(t *testing.T) {
	for uri, want := range map[string]string{
		wamp.ErrCanceled:            "the callee has left, or lost its connection; the call may have run",
		wamp.ErrPayloadSizeExceeded: "the message is longer than its receiver takes; send less at a time",
		wamp.ErrNoAvailableCallee:   "the callees are not available now; try again later",
		wamp.ErrFeatureNotSupported: "the callee has not announced the feature that the options ask for",
	} {
		if args, _ := codec.ReadPayload(wamp.MsgPack, DefaultErrors[uri].Payload); len(args) != 1 || args[0] != want {
			t.Errorf("%s is sent with %q, want %q", uri, args, want)
		}
	}
}
