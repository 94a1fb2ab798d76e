package worker

// waitReason is the reason for which a session's later messages wait, or its output does.
type waitReason uint8

const (
	noWait waitReason = iota
	waitForSubscriptions
	waitForAuthorizer
	waitForRetention // of a publication with x_retain_required
	waitForLogin
	waitForNearPeers // a response waits behind a gate
	waitReasonCount
)

var waitReasonNames = [waitReasonCount]string{"", "subscriptions", "authorizer", "retention", "login", "near peers"}

// obstacle is a limit that a session reaches, or the reason for which it is paused.
type obstacle uint8

const (
	obstacleOversized obstacle = iota
	obstacleMalformed
	obstacleTruncated
	obstacleFullInbox
	obstacleBackedUpReplay

	pauseForRate
	pauseForLocalReceiver
	pauseForRemoteReceiver
	pauseForLink
	pauseForOverload
	pauseForConversion
	pauseForSlowCaller
	pauseForProposals
	pauseForAckQueue
	pauseForChunks
	pauseForMetaCall
	pauseForHistoryRead
	pauseForLoneDrain
	obstacleCount
)

var obstacleNames = [obstacleCount]string{
	"size limit", "malformed payload", "truncated message", "full inbox", "backed-up replay",
	"rate limit", "local receiver", "remote receiver", "full link", "overloaded loop", "conversion", "slow caller",
	"table changes", "acknowledgements", "chunks", "large meta call", "history read", "lone drain",
}

// crossings counts how often each wait has met each obstacle. Each mechanism is simple alone, so
// the simulator uses these counts to show that it has tried them together.
type crossings struct {
	worker *Worker
	counts [waitReasonCount][obstacleCount]uint32
}

// count records an obstacle for the waits of a session.
func (c *crossings) count(slot uint32, o obstacle) {
	w := c.worker
	if b := w.inboxes.bySlot[slot]; b != nil {
		c.counts[b.reason][o]++
	}
	if w.near.responses.hasClosedGate(w.sessions.receivers[slot].conn) {
		c.counts[waitForNearPeers][o]++
	}
}

// EachCrossing calls f for each reason to wait with each limit and reason to pause, and passes how
// often they have met in a session of w.
func EachCrossing(w *Worker, f func(wait, obstacle string, count uint32)) {
	for reason := noWait + 1; reason < waitReasonCount; reason++ {
		for o, count := range w.crossings.counts[reason] {
			f(waitReasonNames[reason], obstacleNames[o], count)
		}
	}
}
