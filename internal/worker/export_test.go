package worker

import (
	"fmt"
	"reflect"
	"time"
	"unsafe"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file exports internals for the external tests that run whole clusters.

const (
	DefaultHelloBytes     = 64 << 10
	DefaultHelloTimeout   = 10 * time.Second
	DefaultMessageBytes   = 16 << 20
	MaxDefaultPause       = 50 * time.Millisecond
	MaxFaults             = maxHookFailures
	FaultsTime            = hookFailureWindow
	MaxGivenExtra         = maxAuthenticatorExtraBytes
	MaxCallouts           = maxCallouts
	LeaveLook             = cleanupPollInterval
	LeaveStep             = maxCleanupOpsPerStep
	MaxHeldOutputBytes    = 64 << 20
	MaxNewestBytes        = 4 << 20
	MaxNewestTopics       = 1 << 14
	MaxProgressiveHead    = 16 << 10
	MaxProgressiveSession = 256 << 10
	MaxShownExtra         = maxPublicAuthExtraBytes
	UncarriedLogEvery     = int64(time.Minute)
	MaxVerdictURI         = maxCachedURIBytes
	MaxVerdicts           = maxCachedVerdicts
)

// SessionBytes is the size of a session in its worker's tables.
const SessionBytes = unsafe.Sizeof(session.Session{}) + unsafe.Sizeof(session.Receiver{})

// field returns an unexported field of a struct of the core or the dealer.
func field(structPointer any, name string) reflect.Value {
	f := reflect.ValueOf(structPointer).Elem().FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

func (w *Worker) calls() *inflight.Calls {
	return field(w.dealer, "outgoingCalls").Interface().(*inflight.Calls)
}

func (w *Worker) slotAt(c session.Conn) uint32 {
	slot, ok := w.core.Sessions.ByConn.Get(uint64(c))
	if !ok {
		panic("no such connection")
	}
	return slot
}

// SetChannel sets a connection's transport details, as InOpened does.
func (w *Worker) SetChannel(c session.Conn, to *auth.Channel) { w.logins.channels.add(w.slotAt(c), to) }

// SessionOf returns the session id of a connection.
func (w *Worker) SessionOf(c session.Conn) uint64 { return w.core.Sessions.BySlot[w.slotAt(c)].ID }

// SetLastRequest sets the last request id that a session has used.
func (w *Worker) SetLastRequest(c session.Conn, id uint64) {
	w.core.Sessions.BySlot[w.slotAt(c)].LastRequestID = id
}

// SetRateGrace changes a limit of all sessions.
func (w *Worker) SetRateGrace(nanoseconds int64) {
	w.core.Limits.RateGrace = time.Duration(nanoseconds)
}

// ThrottledSessions counts the sessions that exceed their rate.
func (w *Worker) ThrottledSessions() int { return field(&w.core.ResourceUsage, "throttledSince").Len() }

// Allow caches an authorizer's permission for an action and URI.
func (w *Worker) Allow(c session.Conn, action auth.Action, uri string) {
	d := authorizerResult{action: action, uri: uri}
	d.Allowed = true
	s := &w.core.Sessions.BySlot[w.slotAt(c)]
	key := authorizerCacheKey{realm: s.Realm, role: s.AuthRole, authID: s.AuthID, action: action, uri: uri}
	w.authorization.cache.store(w.core.Now, crossbarAuthorizerCacheKey{authorizerCacheKey: key}, &route.Authorizer{}, d)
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
func (w *Worker) RecordingHistories() int { return w.HistoryStore().Recording() }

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
func (w *Worker) Proposed() int        { return field(&w.core.Scratch, "ops").Len() }

// Waiting counts the sessions that wait for the tables.
func (w *Worker) Waiting() int { return len(w.core.Proposals.BySlot) }

// Timers counts the timers, DropTimers forgets them.
func (w *Worker) Timers() int { return field(&w.core.Timers, "heap").Len() }
func (w *Worker) DropTimers() { field(&w.core.Timers, "heap").SetZero() }

// NextTimer returns the earliest deadline, or 0 if there is none.
func (w *Worker) NextTimer() int64 { return w.core.Timers.EarliestDeadline() }

// SessionIDs returns the ids of all sessions.
func (w *Worker) SessionIDs() (ids []uint64) {
	for i := range w.core.Sessions.BySlot {
		if id := w.core.Sessions.BySlot[i].ID; id != 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// CallIDs returns the worker's ids of the calls in flight.
func (w *Worker) CallIDs() (ids []uint64) {
	for slot := range w.core.Sessions.BySlot {
		w.calls().EachOfSession(inflight.Slot(slot), func(c *inflight.Call) bool {
			ids = append(ids, c.ID)
			return true
		})
	}
	return ids
}

// Calls and Invocations count those in flight.
func (w *Worker) Calls() int       { return w.calls().Len() }
func (w *Worker) Invocations() int { return w.dealer.RecordCount() - w.Calls() }

// Unbalanced returns the invariant violations of an idle worker: calls that no callee has accepted,
// paused sessions, and sessions whose byte count is wrong.
func (w *Worker) Unbalanced() (faults []string) {
	for slot := range w.core.Sessions.BySlot {
		kept := uint32(0)
		w.calls().EachOfSession(inflight.Slot(slot), func(c *inflight.Call) bool {
			if c.Offered || c.Waits {
				faults = append(faults, fmt.Sprintf("call %d still waits for a callee to take it", c.Request))
			}
			kept += c.Kept
			return true
		})
		x := &w.core.Sessions.BySlot[slot]
		if x.State == session.StateOpen && x.ProgressiveCallBytes != kept {
			faults = append(faults,
				fmt.Sprintf("session %d keeps %d bytes, and is counted for %d", x.ID, kept, x.ProgressiveCallBytes))
		}
		if x.State == session.StateOpen && x.PauseCount > 0 {
			faults = append(faults, fmt.Sprintf("session %d is not read", x.ID))
		}
	}
	return faults
}

// RoleOf returns a function that counts the sessions with the current role of c's session.
func (w *Worker) RoleOf(c session.Conn) (sessions func() int64) {
	return w.core.Sessions.BySlot[w.slotAt(c)].Role.OpenSessions
}

// Quotas counts the roles that have sessions here.
func (w *Worker) Quotas() int { return len(w.authorization.cache.quotasByRole) }

// ResetPublishBatch makes the next publication start a new batch.
func (w *Worker) ResetPublishBatch() { w.broker.EndBatch() }

func (w *Worker) SetOutboxBytes(bytes int) { w.core.Config.OutboxBytes = bytes }

func (w *Worker) SetBacklogBytes(f func(session.Conn) int) { w.core.Config.BacklogBytes = f }

// SetWindowBytes replaces session.Config.WindowBytes.
func (w *Worker) SetWindowBytes(f func(session.Conn) int) { w.core.Config.WindowBytes = f }
