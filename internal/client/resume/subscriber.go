package resume

import (
	"cmp"
	"slices"
	"time"
)

const (
	// maxEarlierSessions is how many earlier session ids the resume call accepts.
	maxEarlierSessions = 16
	// maxSeenEvents bounds the events remembered since the last position. A router sends a position
	// at least every 1,024 events, so only a faulty one reaches the limit. The position is dropped
	// then, and the next reconnect reports a gap.
	maxSeenEvents = 1 << 16
)

// Subscriber is the state of one client's kept subscriptions. K is the caller's key for a
// subscription; several keys may share a topic. The zero value is ready for use.
type Subscriber[K comparable] struct {
	entries []*subscriptionEntry[K] // all kept subscriptions, in the order in which they were added
	byKey   map[K]*subscriptionEntry[K]

	currentSession *Session[K] // the latest session; nil once it has ended
	sessionCount   int
	sessionIDs     []uint64 // the ids of the most recent sessions, oldest first

	positionSource *Session[K] // the session whose messages update the position and the list of seen events
	// the ordinal of the last session that called resume; events of earlier resumable sessions are
	// dropped
	lastResumingSessionNumber int
	position                  string // without positionBase; "" if there is none
	positionBase              []byte // see position.go
	positionSessionNumber     int    // the ordinal of the session that received the position
	seenSincePosition         []SeenEvent

	pendingActions  []Action[K]
	nextActionIndex int // actions[:nextActionIndex] have been returned by NextAction
}

// subscriptionEntry is one kept subscription. Its state and inResumeCall fields refer to the
// current session.
type subscriptionEntry[K comparable] struct {
	key       K
	listOrder uint64 // ascends in Subscriber.entries
	// the ordinal of the session in which the router first granted the subscription, or 0 if none
	// has
	firstSessionNumber int
	subscriptionID     uint64
	state              subscriptionState
	inResumeCall       bool // the resume call lists this subscription, so the router reports its gaps
	isRemoved          bool
	// The subscription cannot be resumed. The gap is reported once events flow again, because an
	// application that reloads its state any earlier would miss the events in between.
	hasUnreportedGap bool
}

type subscriptionState uint8

const (
	stateRequested      subscriptionState = iota // SUBSCRIBE has had no response
	stateRetrying                                // SUBSCRIBE has failed for a transient reason
	stateAwaitingResume                          // SUBSCRIBED has arrived, but the RESULT of the resume call has not
	stateStarted
)

// ActionKind specifies the caller's next step, and which fields of [Action] are set besides
// Session.
type ActionKind uint8

const (
	// SubscribePositions: send SUBSCRIBE for [PositionTopic] with x_keep. Report an ERROR to
	// [Session.OnPositionTopicDenied].
	SubscribePositions ActionKind = iota + 1
	// UnsubscribePositions: unsubscribe from [PositionTopic] after the resume call has failed for
	// good. Otherwise the router would continue to hold back the events of kept subscriptions.
	// Report the response to [Session.OnPositionsUnsubscribed].
	UnsubscribePositions
	// Subscribe: send SUBSCRIBE with x_keep for Key. Report the response to [Session.OnSubscribed],
	// [Session.OnSubscribeRetry] or [Subscriber.Remove]. If the router has never granted Key, add
	// x_early, and report a response with that detail to [Session.OnEarlySubscribed].
	Subscribe
	// FlushPrevious: call kleeblatt.session.flush with incoming: true on Action.Previous, which is
	// still open. Call [Session.OnPreviousFlushed] after the response, when that session ends, or
	// after Action.TimerDelay.
	FlushPrevious
	// CallResume: call [Procedure] with Request. Report the response to [Session.OnResumed] or
	// [Session.OnResumeFailed].
	CallResume
	// SetTimer: call [Session.OnTimerExpired] when Action.TimerDelay has passed.
	SetTimer
	// SubscriptionStarted reports that the subscription Action.Key is established in this session.
	// The first such action for a key lets the application's subscribe call return.
	SubscriptionStarted
	// ReportGap: pass Gap to the application, before any later event.
	ReportGap
	// Recovered reports that every subscription of earlier sessions has been resumed or reported in
	// a gap. Action.Result has the outcome. The action occurs at most once per session, and
	// immediately if there is nothing to resume.
	Recovered
)

// Action is one output of a [Subscriber]. It owns its slices.
type Action[K comparable] struct {
	Kind       ActionKind
	Session    *Session[K]
	Previous   *Session[K]
	Key        K
	Request    *Request
	TimerDelay time.Duration
	Gap        *Gap[K]
	Result     Result
}

// NextAction returns the next action. Call it after every input until ok is false.
func (sub *Subscriber[K]) NextAction() (a Action[K], ok bool) {
	if sub.nextActionIndex == len(sub.pendingActions) {
		sub.pendingActions = nil
		sub.nextActionIndex = 0
		return a, false
	}
	sub.nextActionIndex++
	return sub.pendingActions[sub.nextActionIndex-1], true
}

// StartSession starts a session after WELCOME; resumable is whether the router announces [Feature].
// The previous session may still be open, if the client is switching to another node.
func (sub *Subscriber[K]) StartSession(id uint64, resumable bool) *Session[K] {
	sub.sessionCount++
	s := &Session[K]{ID: id, subscriber: sub, sessionNumber: sub.sessionCount, resumeResult: Result{Complete: true}}
	sub.currentSession = s
	sub.sessionIDs = append(sub.sessionIDs[max(0, len(sub.sessionIDs)-maxEarlierSessions):], id)
	if !resumable {
		s.phase = phaseResumeUnsupported
		sub.dropPosition(nil)
	}

	for _, e := range sub.entries {
		e.state = stateRequested
		e.inResumeCall = false
		s.adjustStateCount(e, 1)
	}

	// The position of ended subscriptions keeps their events from a later one.
	if len(sub.entries) > 0 || sub.position != "" {
		s.subscribeToPositions()
	}
	for _, e := range sub.entries {
		s.emitAction(Action[K]{Kind: Subscribe, Key: e.key})
	}

	s.advanceRecovery()
	return s
}

// Add adds a kept subscription under a key that is not in use. If there is no session, the next
// StartSession requests the subscription.
func (sub *Subscriber[K]) Add(key K) {
	e := &subscriptionEntry[K]{key: key}
	if sub.byKey == nil {
		sub.byKey = map[K]*subscriptionEntry[K]{}
	}
	if n := len(sub.entries); n > 0 {
		e.listOrder = sub.entries[n-1].listOrder + 1
	}
	sub.byKey[key] = e
	sub.entries = append(sub.entries, e)

	if s := sub.currentSession; s != nil {
		s.subscribeToPositions()
		s.emitAction(Action[K]{Kind: Subscribe, Key: key})
	}
}

// Remove drops a subscription that the application has ended, or that the router has revoked or
// refused for good. The caller sends UNSUBSCRIBE if necessary.
func (sub *Subscriber[K]) Remove(key K) {
	e := sub.byKey[key]
	if e == nil {
		return
	}

	e.isRemoved = true
	delete(sub.byKey, key)
	i, _ := slices.BinarySearchFunc(sub.entries, e.listOrder, func(o *subscriptionEntry[K], order uint64) int {
		return cmp.Compare(o.listOrder, order)
	})
	sub.entries = slices.Delete(sub.entries, i, i+1)

	if s := sub.currentSession; s != nil {
		s.forgetEntry(e)
		s.adjustStateCount(e, -1)
		s.advanceRecovery()
	}
}

// ForgetSessions discards the position and the ids of earlier sessions. The next session then
// reports a gap instead of resuming.
func (sub *Subscriber[K]) ForgetSessions() {
	sub.dropPosition(nil)
	sub.sessionIDs = nil
}

// dropPosition discards the client's position and the events seen since then. Afterwards, only the
// given session may supply a new position. If that argument is nil, no session may.
func (sub *Subscriber[K]) dropPosition(source *Session[K]) {
	sub.positionSource = source
	sub.position = ""
	sub.seenSincePosition = nil
}
