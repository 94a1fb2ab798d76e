package node_test

import (
	"testing"

	"kleeblatt/internal/node"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A list request fails immediately when the background queue is full.
func TestBackgroundQueueIsBounded(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a")
	caller := w.Join(w.Nodes[0], 0)
	submit, stop := node.StartBackground()
	begun := make(chan struct{})
	release := make(chan struct{})
	submit(func() {
		close(begun)
		<-release
	})
	<-begun
	for range node.MaxJobs {
		if !submit(func() {}) {
			t.Fatal("the queue refused a job below its limit")
		}
	}
	w.Nodes[0].Background = submit
	caller.Send(codec.AppendCall(nil, simtest.Serializer, 1, nil, "wamp.session.list", codec.Payload{}))
	if m := caller.LastMessage(); m.Type != wamp.Error || string(m.URI) != wamp.ErrUnavailable {
		t.Errorf("got %v %s, want wamp.error.unavailable", m.Type, m.URI)
	}
	close(release)
	stop()
}
