package resume

import "testing"

// The session ends before the result of resume. Its last position does not show what b has missed.
func TestMissedResumeIsReportedInALaterSession(t *testing.T) {
	c, s := established(t)
	s.End()
	s = c.StartSession(2, true)
	s.OnSubscribed("a", 10)
	s.OnSubscribeRetry("b")
	s.OnTimerExpired()
	c.expect(`positions; subscribe a; subscribe b; timer 5s; resume ["p1",[],[10]],{"was":[1]}`)
	s.OnPositionEvent("p2", nil)
	s.End()

	s = c.rejoin(3)
	c.expect(`resume ["p2",[],[10,11]],{"was":[1,2]}`)
	s.OnResumed(Result{Complete: true})
	c.expect("gap not_resumed [b]; started a; started b; recovered {0 false false}")
}

// The new node is cut off from the authorizer, and the client cannot leave it within 5 s.
func TestPlannedMoveWaitsLongerForARetriedSubscription(t *testing.T) {
	c, old := established(t)
	s := c.StartSession(2, true)
	s.OnSubscribed("a", 10)
	s.OnSubscribeRetry("b")
	c.expect("positions; subscribe a; subscribe b; timer 15s")

	if !old.AcceptEvent(11, 1, false) {
		t.Error("the old session does not deliver during the wait")
	}

	s.OnSubscribed("b", 11)
	s.OnPreviousFlushed()
	c.expect(`flush session 1; resume ["p1",[[11,1]],[10,11]],{"was":[1]}`)
}
