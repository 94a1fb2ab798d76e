package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The simulator checks these rules for the pages of a boardApp:
//
//   - A request succeeds only if the authorizer has allowed it. Only a denial refuses or revokes a
//     subscription, and no session is ended.
//   - After a recheck that all nodes have confirmed, the user gets neither a grant nor a later
//     event of that board.
//   - A recheck with wait: false returns within 2 s. If it lists no unconfirmed node, the user
//     loses the board in the end.
//   - A renewal with unchanged claims takes at most 2 s. A ping follows the previous response
//     within 2 s, but overtakes a publication only if a request has waited that long.
//   - Every request gets a response. Publications arrive in order, also if their page closes
//     without waiting.

const (
	// documentedWait is the 2 s of those rules.
	documentedWait = int64(2 * time.Second)
	// boardTolerance covers the delays between a client and its node, and between the node's loops.
	boardTolerance = int64(500 * time.Millisecond)
)

// boardRemoval is the removal of a member, and the result of its recheck.
type boardRemoval struct {
	boardKey
	waits       bool
	exitsBefore int
	skewsBefore uint64

	confirmedAt  int64  // when all nodes had confirmed the waiting form; otherwise 0
	strangerTerm uint64 // the term in which a stranger has made the recheck, or 0
	storedCount  int    // the value of stored, if the other form has counted all nodes and listed none
}

func (a *boardApp) checkRecheckResult(r *boardRemoval, caller *boardClient, sentAt int64, result any) {
	w := a.world
	if !r.waits {
		caller.checkDelay("a recheck with wait: false", sentAt)
	}

	// The result omits the nodes that were forgotten, replaced or never met, so it promises nothing
	// about their clients.
	hasUnconfirmedNodes := len(dictValue(result, "unconfirmed").([]any)) > 0
	countsAllNodes := dictValue(result, "of") == uint64(w.params.nodeCount)
	if hasUnconfirmedNodes || !countsAllNodes || w.counters.Twins > 0 {
		return
	}

	if r.waits {
		r.confirmedAt = w.now
		a.publish(r.board)
	} else {
		r.storedCount = int(dictValue(result, "stored").(uint64))
	}
}

// isPromised reports whether the cluster has to finish a removal. A stored recheck is lost if all
// nodes that have it exit, or if their clocks jump past its expiry.
func (a *boardApp) isPromised(r *boardRemoval) bool {
	w := a.world
	isStillStored := a.exitCount-r.exitsBefore < r.storedCount && w.counters.Skews == r.skewsBefore
	return r.confirmedAt != 0 || r.storedCount == w.params.nodeCount || isStillStored
}

// wasServedPromptly reports whether the client's node has had no reason to delay its messages since
// the given time.
func (c *boardClient) wasServedPromptly(since int64) bool {
	p := c.conn.process
	// Large events fill the links, which pauses publishers.
	return !p.isPaused && p.pauseChangedAt < since && !c.app.workload.hasLargeEvents
}

func (c *boardClient) checkDelay(what string, since int64) {
	w := c.app.world
	if w.now-since > documentedWait+boardTolerance && c.wasServedPromptly(since) {
		w.reportViolation("authorizer: %v has waited for %s for %v", c, what, time.Duration(w.now-since))
	}
}

func (p *boardPage) checkPong(requestID uint64) {
	w := p.app.world
	i := slices.IndexFunc(p.pending, func(r boardRequest) bool { return r.id == requestID })
	overtakes := func(t wamp.MessageType) bool {
		return slices.ContainsFunc(p.pending[:i], func(r boardRequest) bool { return r.messageType == t })
	}

	isLeaving := p.conn.process.isShuttingDown // such a node sends PUBLISHED only when its peers have the event
	if overtakes(wamp.Publish) && !isLeaving && w.now-p.pending[0].sentAt < documentedWait {
		w.reportViolation("authorizer: a ping of %v has overtaken a publication after %v",
			p, time.Duration(w.now-p.pending[0].sentAt))
	}

	// A ping passes when one request has waited for long. Responses show when the next request's
	// turn comes, except for those that a leaving node withholds.
	since := max(p.pending[i].sentAt, p.lastResponseAt)
	for _, r := range p.pending[:i] {
		if isLeaving && r.messageType == wamp.Publish {
			since += documentedWait
		}
	}

	if !overtakes(wamp.Register) { // its response may wait for other nodes, long after its decision
		p.checkDelay("a ping", since)
	}
}

// isRecent reports whether a decision may apply to a request.
func (p *boardPage) isRecent(decidedAt, requestedAt int64) bool {
	oldest := requestedAt - boardTolerance
	if p.app.isCacheable {
		oldest -= int64(decisionLifetime)
	}
	if p.app.usesCallee { // its response may have crossed the network, within the timeout
		oldest -= int64(5 * time.Second)
	}

	return decidedAt != 0 && (decidedAt >= oldest || p.conn.process.pauseChangedAt >= oldest)
}

func (p *boardPage) checkGrant(board string, requestedAt int64) {
	w := p.app.world
	access := p.app.access[boardKey{p.user, board}]
	if !p.isRecent(access.allowedAt, requestedAt) {
		w.reportViolation("authorizer: %v gets %s for %s without a decision", p, board, p.user)
	}

	if r := access.removal; r != nil && r.confirmedAt != 0 && w.now > r.confirmedAt+boardTolerance {
		w.reportViolation("authorizer: %v gets %s for %s after the recheck at %v",
			p, board, p.user, timeSinceRunStart(r.confirmedAt))
	}
}

func (p *boardPage) checkDenial(board string, requestedAt int64) {
	if !p.isRecent(p.app.access[boardKey{p.user, board}].deniedAt, requestedAt) {
		p.app.world.reportViolation("authorizer: %v loses %s for %s without a denial", p, board, p.user)
	}
}

func (p *boardPage) checkPush(m *codec.Message) {
	switch m.Type {
	case wamp.Unsubscribed:
		if i := p.indexOf(m.Options.Subscription); i >= 0 {
			p.checkDenial(p.subscriptions[i].board, p.subscriptions[i].requestedAt)
			p.removeSubscription(m.Options.Subscription)
		}

	case wamp.Event:
		args, _ := codec.ReadPayload(wamp.JSON, m.Payload)
		board := args[0].(string)
		publishedAt := int64(args[1].(uint64))
		if len(args) > 2 {
			p.checkRelayedEvent(board, args[2].(uint64))
		}

		r := p.app.access[boardKey{p.user, board}].removal
		if r != nil && r.confirmedAt != 0 && publishedAt >= r.confirmedAt {
			p.app.world.reportViolation("authorizer: %v gets an event of %s for %s after the recheck at %v",
				p, board, p.user, timeSinceRunStart(r.confirmedAt))
		}
	}
}

func (p *boardPage) checkNote(reader *boardService, number uint64) {
	if reader != p.noteReader {
		return
	}

	p.notesArrived++
	if number != p.notesArrived {
		p.app.world.reportViolation("authorizer: publication %d of %v arrives in place of %d",
			number, p, p.notesArrived)
	}
}

// outstanding describes something that the cluster still owes a page or the backend, or returns "".
func (a *boardApp) outstanding() string {
	for _, p := range a.pages {
		mayHaveLostNotes := p.wasReset || a.relay.mayHaveEnded(p)
		if p.notesArrived < p.notesSent && !mayHaveLostNotes && !p.noteReader.conn.isClosed {
			return fmt.Sprintf("publication %d of %v has not arrived", p.notesArrived+1, p)
		}

		if p.conn.isClosed {
			continue
		}
		if len(p.pending) > 0 {
			return fmt.Sprintf("request %d of %v has no response", p.pending[0].id, p)
		}
		for _, s := range p.subscriptions {
			if r := a.access[boardKey{p.user, s.board}].removal; r != nil && a.isPromised(r) {
				return fmt.Sprintf("%v keeps %s for %s despite a recheck with wait: %t", p, s.board, p.user, r.waits)
			}
		}
	}

	return ""
}

func (a *boardApp) runFinalChecks() {
	w := a.world
	if a.outstanding() == "" {
		return
	}

	w.faultInjector.repairAll()
	a.needsCallees = a.usesCallee
	for _, s := range w.sites {
		if a.needsCallees {
			a.connectService(s)
		}
	}

	end := w.now + int64(maxRunTimeAfterFinalRepair)
	for {
		isRunning := w.runUntil(w.now + int64(time.Second))
		if !isRunning || w.now >= end || a.outstanding() == "" {
			break
		}
	}

	if text := a.outstanding(); text != "" && !w.isAborted() {
		w.reportViolation("authorizer: after all repairs, %s", text)
	}
}
