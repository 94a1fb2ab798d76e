package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// leaveBehindPublications publishes two events that wait for their replica, and sends GOODBYE.
func leaveBehindPublications(w *resumeWorld) *session {
	w.subscriber("b", "t")
	publisher := w.session("a", 0)
	publisher.publish("t", 0)

	w.Hold("a", "b")
	publisher.messages = nil
	publisher.emit("t", 1, 0)
	publisher.emit("t", 2, 0)
	publisher.Send(codec.AppendGoodbye(nil, simtest.Serializer, wamp.CloseRealm, ""))
	w.Advance(100 * time.Millisecond)
	return publisher
}

func (s *session) messageTypes() (types []wamp.MessageType) {
	for _, m := range s.messages {
		types = append(types, wamp.MessageType(m[0].(uint64)))
	}
	return types
}

func TestGoodbyeReplyFollowsTheAcknowledgements(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	publisher := leaveBehindPublications(w)

	w.Release("a", "b")
	w.Advance(100 * time.Millisecond)

	want := []wamp.MessageType{wamp.Published, wamp.Published, wamp.Goodbye}
	if got := publisher.messageTypes(); !slices.Equal(got, want) {
		t.Errorf("after its GOODBYE the publisher got %v, want %v", got, want)
	}
}

func TestGoodbyeReplyDoesNotWaitForALostReplica(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	publisher := leaveBehindPublications(w)

	w.Advance(5 * time.Second)

	if got := publisher.messageTypes(); len(got) == 0 || got[len(got)-1] != wamp.Goodbye {
		t.Errorf("5 s after its GOODBYE the publisher has got %v, want the reply", got)
	}
}

func TestNextSessionGetsNoAcknowledgementsOfAClosedConnection(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	leaveBehindPublications(w).close()
	next := w.session("a", 0)

	w.Release("a", "b")
	w.Advance(6 * time.Second)

	if got := next.messageTypes(); !slices.Equal(got, []wamp.MessageType{wamp.Welcome}) {
		t.Errorf("the next session got %v, want only WELCOME", got)
	}
}
