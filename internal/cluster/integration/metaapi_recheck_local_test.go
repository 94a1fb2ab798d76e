package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// The last SUBSCRIBE needs no confirmation, but waits because the earlier ones have used up the
// allowance for positions.
func TestRecheckEndsASubscriptionThatIsAnsweredLocally(t *testing.T) {
	t.Parallel()
	w := newBoardWorld(t, "a", "b")
	bob := w.member(1, "bob")
	send(bob, `[32,1,{"x_keep":true},%q]`, wamp.TopicPosition)
	send(bob, `[48,2,{},%q,[null]]`, wamp.ProcedureResume)
	w.isAllowed["ann board.400"] = true
	for range 2 { // one on each worker
		w.expect(w.member(1, "ann"), `[32,1,{"x_keep":true},"board.400"]`, "[33,")
	}
	for i := 3; i <= 400; i++ {
		w.isAllowed[fmt.Sprint("bob board.", i)] = true
		send(bob, `[32,%d,{"x_keep":true},"board.%d"]`, i, i)
		w.serve()
	}
	bob.Take()
	w.isAllowed["bob board.400"] = false
	w.recheck("bob")
	w.pass(time.Second)
	w.publish("board.400")
	got := bob.Take()
	has := func(text string) bool { return strings.Contains(got, text) }
	if has(`["board.400"]`) || (!has("[8,32,400,") && !has(subscriptionRevoked)) ||
		bob.Loop.Worker().Stats().LocalStarts != 1 {
		t.Errorf("after %d local starts, bob gets %q", bob.Loop.Worker().Stats().LocalStarts, got)
	}
}
