package worker

import (
	"fmt"
	"time"
	"unsafe"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// What the tests of this package that run whole clusters look at beside what it exports.

const (
	DefaultHelloBytes     = defaultMaxHelloBytes
	DefaultHelloTimeout   = defaultHelloTimeout
	DefaultMessageBytes   = defaultMaxMessageBytes
	MaxDefaultPause       = defaultMaxPause
	MaxFaults             = maxHookFailures
	FaultsTime            = hookFailureWindow
	MaxGivenExtra         = maxAuthenticatorExtraBytes
	MaxInquiries          = maxCallouts
	LeaveLook             = cleanupPollInterval
	LeaveStep             = maxCleanupOpsPerStep
	MaxHeldOutputBytes    = maxHeldOutputBytes
	MaxNewestBytes        = maxNewestWaitingBytes
	MaxNewestTopics       = maxNewestTopicsPerSession
	MaxProgressiveHead    = maxProgressiveCallHeaderBytes
	MaxProgressiveSession = maxCallDataBytesPerSession
	MaxShownExtra         = maxPublicAuthExtraBytes
	UncarriedLogEvery     = unrepresentableLogInterval
	MaxVerdictURI         = maxCachedURIBytes
	MaxVerdicts           = maxCachedVerdicts
)

// SessionBytes is what a session takes in the tables of its worker.
const SessionBytes = unsafe.Sizeof(session{}) + unsafe.Sizeof(receiver{})

func (w *Worker) slotAt(c Conn) uint32 {
	slot, ok := w.sessions.byConn.get(uint64(c))
	if !ok {
		panic("no such connection")
	}
	return slot
}

// SetChannel says how a connection came, as InOpened does.
func (w *Worker) SetChannel(c Conn, to *auth.Channel) { w.logins.channels.add(w.slotAt(c), to) }

// SessionOf is the id of a connection's session.
func (w *Worker) SessionOf(c Conn) uint64 { return w.sessions.sessions[w.slotAt(c)].id }

// SetLastRequest lets a session have used all request ids up to this one.
func (w *Worker) SetLastRequest(c Conn, id uint64) {
	w.sessions.sessions[w.slotAt(c)].lastRequestID = id
}

// SetRateGrace changes a limit of all sessions.
func (w *Worker) SetRateGrace(nanoseconds int64) { w.limits.RateGrace = time.Duration(nanoseconds) }

// ThrottledSessions counts the sessions that are too fast.
func (w *Worker) ThrottledSessions() int { return len(w.resourceUsage.throttledSince) }

// Allow remembers that an authorizer has allowed it.
func (w *Worker) Allow(c Conn, action auth.Action, uri string) {
	d := authorizerResult{action: action, uri: uri}
	d.Allowed = true
	s := &w.sessions.sessions[w.slotAt(c)]
	key := authorizerCacheKey{realm: s.realm, role: s.authRole, authID: s.authID, action: action, uri: uri}
	w.authorization.cache.store(w.now, crossbarAuthorizerCacheKey{authorizerCacheKey: key}, &route.Authorizer{}, d)
}

// CachedURIs are those of the verdicts by rules.
func (w *Worker) CachedURIs() (uris []string) {
	for k := range w.authorization.cache.ruleVerdicts {
		uris = append(uris, k.uri)
	}
	return uris
}

// PublicExtra is what session details show of an authextra.
func (w *Worker) PublicExtra(s wamp.Serializer, dict []byte) codec.EncodedValue {
	return w.encodePublicAuthExtra(s, dict)
}

// RecordingHistories counts the subscriptions whose events it keeps.
func (w *Worker) RecordingHistories() int { return w.histories.Recording() }

// CalloutState is what is left of inquiries: those that wait, to get in or not, and the bytes that they take.
func (w *Worker) CalloutState() [4]int {
	q := &w.callouts
	return [4]int{len(q.suspendedBySlot), int(q.pools.loginCallouts.count.Used()), int(q.pools.loginCallouts.bytes.Used()), int(q.pools.allCallouts.bytes.Used())}
}

// PendingCleanups counts the sessions that are leaving in steps, Proposed what the last step has proposed.
func (w *Worker) PendingCleanups() int { return len(w.cleanupQueue.queue) }
func (w *Worker) Proposed() int        { return len(w.scratch.ops) }

// Waiting counts the sessions that wait for the tables.
func (w *Worker) Waiting() int { return len(w.proposals.bySlot) }

// Timers counts the timers, DropTimers forgets them.
func (w *Worker) Timers() int { return len(w.timers.heap) }
func (w *Worker) DropTimers() { w.timers.heap = nil }

// NextTimer is when the next one is due, 0 for never.
func (w *Worker) NextTimer() int64 { return w.timers.earliestDeadline() }

// SessionIDs are the ids of all sessions.
func (w *Worker) SessionIDs() (ids []uint64) {
	for i := range w.sessions.sessions {
		if id := w.sessions.sessions[i].id; id != 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// CallIDs are the worker's numbers of the calls under way.
func (w *Worker) CallIDs() (ids []uint64) {
	for slot := range w.sessions.sessions {
		w.outgoingCalls.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
			ids = append(ids, c.ID)
			return true
		})
	}
	return ids
}

// Calls and Invocations count what is under way.
func (w *Worker) Calls() int       { return w.outgoingCalls.Len() }
func (w *Worker) Invocations() int { return w.openInvocations.Len() }

// Unbalanced lists what is wrong when everything is at rest: calls that no callee has taken, and sessions
// that are not read or are counted for more or fewer bytes than they keep.
func (w *Worker) Unbalanced() (faults []string) {
	for slot := range w.sessions.sessions {
		kept := uint32(0)
		w.outgoingCalls.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
			if c.Offered || c.Waits {
				faults = append(faults, fmt.Sprintf("call %d still waits for a callee to take it", c.Request))
			}
			kept += c.Kept
			return true
		})
		x := &w.sessions.sessions[slot]
		if x.state == stateOpen && x.progressiveCallBytes != kept {
			faults = append(faults, fmt.Sprintf("session %d keeps %d bytes, and is counted for %d", x.id, kept, x.progressiveCallBytes))
		}
		if x.state == stateOpen && x.pauseCount > 0 {
			faults = append(faults, fmt.Sprintf("session %d is not read", x.id))
		}
	}
	return faults
}

// RoleOf counts the sessions that are under the rights that the connection's session has now.
func (w *Worker) RoleOf(c Conn) (sessions func() int64) {
	return w.sessions.sessions[w.slotAt(c)].role.OpenSessions
}

// Quotas counts the roles that have sessions here.
func (w *Worker) Quotas() int { return len(w.authorization.cache.quotasByRole) }

// ResetPublishBatch makes the next publication the first of its kind.
func (w *Worker) ResetPublishBatch() { w.fanout.batch = publishBatch{} }
