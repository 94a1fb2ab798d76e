package worker

import (
	"fmt"
	"time"
	"unsafe"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file exports internals for the external tests that run whole clusters.

const (
	DefaultHelloBytes     = defaultMaxHelloBytes
	DefaultHelloTimeout   = defaultHelloTimeout
	DefaultMessageBytes   = defaultMaxMessageBytes
	MaxDefaultPause       = defaultMaxPause
	MaxFaults             = maxHookFailures
	FaultsTime            = hookFailureWindow
	MaxGivenExtra         = maxAuthenticatorExtraBytes
	MaxCallouts           = maxCallouts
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

// SessionBytes is the size of a session in its worker's tables.
const SessionBytes = unsafe.Sizeof(session{}) + unsafe.Sizeof(receiver{})

func (w *Worker) slotAt(c Conn) uint32 {
	slot, ok := w.sessions.byConn.get(uint64(c))
	if !ok {
		panic("no such connection")
	}
	return slot
}

// SetChannel sets a connection's transport details, as InOpened does.
func (w *Worker) SetChannel(c Conn, to *auth.Channel) { w.logins.channels.add(w.slotAt(c), to) }

// SessionOf returns the session id of a connection.
func (w *Worker) SessionOf(c Conn) uint64 { return w.sessions.sessions[w.slotAt(c)].id }

// SetLastRequest sets the last request id that a session has used.
func (w *Worker) SetLastRequest(c Conn, id uint64) {
	w.sessions.sessions[w.slotAt(c)].lastRequestID = id
}

// SetRateGrace changes a limit of all sessions.
func (w *Worker) SetRateGrace(nanoseconds int64) { w.limits.RateGrace = time.Duration(nanoseconds) }

// ThrottledSessions counts the sessions that exceed their rate.
func (w *Worker) ThrottledSessions() int { return len(w.resourceUsage.throttledSince) }

// Allow caches an authorizer's permission for an action and URI.
func (w *Worker) Allow(c Conn, action auth.Action, uri string) {
	d := authorizerResult{action: action, uri: uri}
	d.Allowed = true
	s := &w.sessions.sessions[w.slotAt(c)]
	key := authorizerCacheKey{realm: s.realm, role: s.authRole, authID: s.authID, action: action, uri: uri}
	w.authorization.cache.store(w.now, crossbarAuthorizerCacheKey{authorizerCacheKey: key}, &route.Authorizer{}, d)
}

// CachedURIs returns the URIs in the cache of rule verdicts.
func (w *Worker) CachedURIs() (uris []string) {
	for k := range w.authorization.cache.ruleVerdicts {
		uris = append(uris, k.uri)
	}
	return uris
}

// PublicExtra returns the part of an authextra that session details expose.
func (w *Worker) PublicExtra(s wamp.Serializer, dict []byte) codec.EncodedValue {
	return w.encodePublicAuthExtra(s, dict)
}

// RecordingHistories counts the subscriptions whose events it keeps.
func (w *Worker) RecordingHistories() int { return w.histories.Recording() }

// CalloutState returns the number of pending auth callouts, the number of those for logins, the
// bytes for logins, and the total bytes.
func (w *Worker) CalloutState() [4]int {
	q := &w.callouts
	return [4]int{
		len(q.suspendedBySlot), int(q.pools.loginCallouts.count.Used()), int(q.pools.loginCallouts.bytes.Used()),
		int(q.pools.allCallouts.bytes.Used()),
	}
}

// PendingCleanups counts the sessions being cleaned up in steps. Proposed counts the last step's
// proposals.
func (w *Worker) PendingCleanups() int { return len(w.cleanupQueue.queue) }
func (w *Worker) Proposed() int        { return len(w.scratch.ops) }

// Waiting counts the sessions that wait for the tables.
func (w *Worker) Waiting() int { return len(w.proposals.bySlot) }

// Timers counts the timers, DropTimers forgets them.
func (w *Worker) Timers() int { return len(w.timers.heap) }
func (w *Worker) DropTimers() { w.timers.heap = nil }

// NextTimer returns the earliest deadline, or 0 if there is none.
func (w *Worker) NextTimer() int64 { return w.timers.earliestDeadline() }

// SessionIDs returns the ids of all sessions.
func (w *Worker) SessionIDs() (ids []uint64) {
	for i := range w.sessions.sessions {
		if id := w.sessions.sessions[i].id; id != 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// CallIDs returns the worker's ids of the calls in flight.
func (w *Worker) CallIDs() (ids []uint64) {
	for slot := range w.sessions.sessions {
		w.outgoingCalls.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
			ids = append(ids, c.ID)
			return true
		})
	}
	return ids
}

// Calls and Invocations count those in flight.
func (w *Worker) Calls() int       { return w.outgoingCalls.Len() }
func (w *Worker) Invocations() int { return w.openInvocations.Len() }

// Unbalanced returns the invariant violations of an idle worker: calls that no callee has accepted,
// paused sessions, and sessions whose byte count is wrong.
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
			faults = append(faults,
				fmt.Sprintf("session %d keeps %d bytes, and is counted for %d", x.id, kept, x.progressiveCallBytes))
		}
		if x.state == stateOpen && x.pauseCount > 0 {
			faults = append(faults, fmt.Sprintf("session %d is not read", x.id))
		}
	}
	return faults
}

// RoleOf returns a function that counts the sessions with the current role of c's session.
func (w *Worker) RoleOf(c Conn) (sessions func() int64) {
	return w.sessions.sessions[w.slotAt(c)].role.OpenSessions
}

// Quotas counts the roles that have sessions here.
func (w *Worker) Quotas() int { return len(w.authorization.cache.quotasByRole) }

// ResetPublishBatch makes the next publication start a new batch.
func (w *Worker) ResetPublishBatch() { w.fanout.batch = publishBatch{} }

func (w *Worker) SetOutboxBytes(bytes int) { w.config.OutboxBytes = bytes }

func (w *Worker) SetBacklogBytes(f func(Conn) int) { w.config.BacklogBytes = f }

// SetWindowBytes replaces WorkerConfig.WindowBytes.
func (w *Worker) SetWindowBytes(f func(Conn) int) { w.config.WindowBytes = f }

// The levels of InOutboxPressure.
const (
	OutboxDrained     = outboxDrained
	OutboxHalfFull    = outboxHalfFull
	OutboxDraining    = outboxDraining
	OutboxKeepingPace = outboxKeepingPace
	OutboxLagging     = outboxLagging
	OutboxInBurst     = outboxInBurst
)
