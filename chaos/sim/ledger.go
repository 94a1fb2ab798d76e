package sim

import (
	"fmt"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// faultLevel classifies how faults affected a pair of nodes.
type faultLevel uint8

const (
	faultLevelHealthy faultLevel = iota
	// the path was slow or broken for less time than links buffer frames: nothing is lost, but
	// calls may fail
	faultLevelDegraded
	// the path was broken for longer than links buffer frames, or a node died: frames may be lost
	faultLevelLossy
)

// ledger records every subscription, registration, publication and call of a run, with its outcome.
// Clients write it, and each message that a client receives is checked against it. Times are
// simulated nanoseconds, and 0 means never.
type ledger struct {
	clock func() int64
	// faultLevel returns the worst fault level of two nodes, or of one if a equals b, between two
	// times.
	faultLevel func(a, b int, from, until int64) faultLevel
	// mayBeDelayed reports whether a fault may have delayed messages between two nodes, even if
	// they did not notice.
	mayBeDelayed func(a, b int, from, until int64) bool
	// backlogEnd returns until when a node's full links may hold up a message that a client has
	// sent to it at the given time.
	backlogEnd func(node int, at int64) int64
	// lastLossPeriodEnd returns the end of the last period in which frames between two nodes may
	// have been lost, among the periods that began before the given time. It returns 0 if there is
	// none.
	lastLossPeriodEnd func(a, b int, at int64) int64
	// declaredGone reports whether node a declared node b, or an incarnation of it, gone between
	// two times.
	declaredGone func(a, b int, from, until int64) bool
	// orphanedByAnyPeer is workload.orphanedByAnyPeer, or nil.
	orphanedByAnyPeer func(s *session, until int64) bool
	// inheritedHandoffState reports whether node a started without ever reaching node b, and
	// fetched b's handoff state from nodes that declared b gone during the given period. The field
	// may be nil.
	inheritedHandoffState func(a, b int, from, until int64) bool
	// processEnded reports whether a process of the node ended between two times, or up to
	// exitTimeTolerance later.
	processEnded func(node int, from, until int64) bool
	// leftGracefully is like processEnded, but only for graceful shutdowns.
	leftGracefully func(node int, from, until int64) bool
	// dialsRefusedSince reports whether node a's dials to node b have been refused since the time
	// at.
	dialsRefusedSince func(a, b int, at int64) bool

	// anyFaultActive reports whether any fault was active between two times. A nil function means
	// that there are no faults.
	anyFaultActive func(from, until int64) bool
	// hasDuplicateName reports whether a second process has used this node name, so that a link may
	// have led to the wrong process.
	hasDuplicateName func(name string) bool
	// waivesTimeLimits is set unless the run has the default limits and at most one fault at a time.
	// Responses, events and notices are then due only after the final repair.
	waivesTimeLimits bool
	hasFarNodes      bool
	lateRequests     []lateRequest // those that are due after the final repair
	// resumeGrace is how long events are kept for a disconnected client.
	resumeGrace int64
	// deadNodePurgeTime is how long the nodes may take to drop a dead node's routing table entries.
	deadNodePurgeTime int64

	// reportedRetainedDrop reports whether any node counted a retained event as dropped between two
	// times.
	reportedRetainedDrop func(from, until int64) bool
	// storedValue returns the event that a node retains for a topic. It may be nil.
	storedValue func(node int, topic string) (messageTag, bool)
	// wasUpToDate reports whether, for most of a period, a node had all changes that its reachable
	// peers had announced.
	wasUpToDate func(node int, from, until int64) bool

	tolerances        timingTolerances
	usesShortIDs      bool // subscription and registration ids are short enough to collide
	usesStandbyPolicy bool // the nodes run with conflict: standby
	// the limit on retained events if it is lower than the number of topics, and otherwise 0
	retainedLimit           int
	dropsSlowConsumerEvents bool // the nodes run with slow_consumer: drop
	usesQueryDirectory      bool // the nodes run with directory: query

	sessions            []*session
	publications        []*publication
	oncePublications    []*publication // the publications with x_once, which the publications field omits
	calls               []*call
	publicationsByTag   map[messageTag]*publication
	callsByTag          map[messageTag]*call
	publicationsByID    map[uint64]*publication   // the publications, by the id that the router assigned
	retainedByTopic     map[string][]*publication // the publications with retain, by topic
	testaments          []*publication
	deliveredTestaments []testamentDelivery
	// the subscription id of each pattern, which is normally equal on all nodes
	subscriptionIDByPattern map[pattern]uint64
	registrationIDByPattern map[pattern]uint64
	sessionsByID            map[uint64]*session
	metaEventPublicationIDs map[metaEventKey]uint64
	registrations           map[pattern][]*registration // every registration that was ever requested
	keptSubscriptions       map[pattern][]*subscription // every subscription with x_keep

	violations  []violation
	counters    *Counters
	onViolation func(violation) // is called for each recorded violation; may be nil
}

// violation is one violation of a guarantee.
type violation struct {
	occurredAt int64
	rule       string // short name of the guarantee
	text       string
}

func (v violation) String() string {
	return fmt.Sprintf("%v %s: %s", time.Duration(v.occurredAt), v.rule, v.text)
}

// maxLedgerViolations limits the recorded violations. The first is the most useful.
const maxLedgerViolations = 100

// pattern is a topic or procedure with its matching policy.
type pattern struct {
	match wamp.Match
	uri   string
}

func (p pattern) String() string { return p.match.String() + " " + p.uri }

// subscription is a session's subscription, from its SUBSCRIBE on.
type subscription struct {
	pattern
	session        *session
	id             uint64
	requestedAt    int64
	grantedAt      int64 // when SUBSCRIBED arrived
	earlyAt        int64 // when a SUBSCRIBED with x_early arrived
	unsubscribedAt int64 // when UNSUBSCRIBE was sent
	endedAt        int64 // when UNSUBSCRIBED arrived, or the session ended
	receivedTags   map[messageTag]bool
	barrierTimeout time.Duration // the x_barrier timeout of the SUBSCRIBE; 0 if it had none
	barrierSpan    barrierSpan

	wantsRetained   bool
	retainedByTopic map[string]*publication // the last retained event that followed SUBSCRIBED, by topic
	firstByTopic    map[string]*publication // the same without corrections
	valueByTopic    map[string]*publication // the last event with the option retain, live or retained, by topic
	onSubscribed    func(*subscription)     // called when SUBSCRIBED has arrived; may be nil
	isKept          bool                    // the SUBSCRIBE had x_keep
	// called when a SUBSCRIBED with x_early has arrived; the SUBSCRIBE has that option unless it is
	// nil
	onEarly func(*subscription)
	// receives the subscription's events instead of the ledger; set for resuming clients
	eventHandler func(*codec.Message)
}

// registration is a session's registration, from its REGISTER on.
type registration struct {
	pattern
	session          *session
	invoke           wamp.Invoke
	concurrencyLimit uint64
	id               uint64
	requestedAt      int64
	grantedAt        int64
	unregisteredAt   int64
	endedAt          int64 // when UNREGISTERED or ERROR arrived, the registration was revoked, or the session ended
	revokedAt        int64
	wasRefused       bool
	barrierTimeout   time.Duration // the x_barrier timeout of the REGISTER; 0 if it had none
	barrierSpan      barrierSpan
	invocations      []*invocation // in order of arrival
}

func (r *registration) String() string {
	return fmt.Sprintf("session %v (%v, granted %v, ended %v)",
		r.session, r.pattern, time.Duration(r.grantedAt), time.Duration(r.endedAt))
}

// publication is one PUBLISH.
type publication struct {
	messageTag
	session         *session
	topic           string
	paddingBytes    int    // bytes of padding in its payload
	id              uint64 // the publication id from an EVENT or PUBLISHED; 0 until one arrives
	sentAt          int64
	wantsAck        bool
	ackedAt         int64
	includeMe       bool
	excludedSession *session // the session in the exclude option, or nil
	eligibleSession *session
	confirmedAt     int64 // when any client first got a PUBLISHED or EVENT for the publication
	isRetained      bool
	retainFor       time.Duration
	// the publication is a testament; its sentAt field is when the session began to end
	isTestament bool
	// the result of kleeblatt.cluster.explain that the publisher got just before; may be nil
	priorExplainResult *explainResult
	isProbe            bool

	// The resuming client that sent this publication with x_once, or nil. If it is set, the session
	// and time fields describe the first attempt.
	oncePublisher *resumingClientApp
	attempts      []*publishAttempt
}

// call is one CALL.
type call struct {
	messageTag
	session        *session
	requestID      uint64
	procedure      string
	sentAt         int64
	timeout        time.Duration
	lastProgressAt int64
	cancelledAt    int64
	cancelMode     wamp.CancelMode
	respondedAt    int64
	errURI         string
	invocation     *invocation
	// the result of kleeblatt.cluster.explain that the caller got just before; may be nil
	priorExplainResult *explainResult
	isProbe            bool
}

// invocation is one INVOCATION.
type invocation struct {
	call            *call
	session         *session
	registration    *registration
	requestID       uint64
	receivedAt      int64
	respondedAt     int64 // when the callee sent the final YIELD or ERROR
	firstProgressAt int64 // when the callee sent the first progressive result
	interruptedAt   int64
	errURI          string
}

func countIf(n *uint64, on bool) {
	if on {
		*n++
	}
}

func newLedger(clock func() int64) *ledger {
	return &ledger{
		clock:       clock,
		tolerances:  defaultTolerances,
		resumeGrace: int64(defaultResumeGrace),
		counters:    new(Counters),

		wasUpToDate:      func(int, int64, int64) bool { return true },
		mayBeDelayed:     func(int, int, int64, int64) bool { return false },
		backlogEnd:       func(_ int, at int64) int64 { return at },
		hasDuplicateName: func(string) bool { return false },
		leftGracefully:   func(int, int64, int64) bool { return false },

		publicationsByTag:       map[messageTag]*publication{},
		callsByTag:              map[messageTag]*call{},
		publicationsByID:        map[uint64]*publication{},
		retainedByTopic:         map[string][]*publication{},
		subscriptionIDByPattern: map[pattern]uint64{},
		registrationIDByPattern: map[pattern]uint64{},
		metaEventPublicationIDs: map[metaEventKey]uint64{},
		sessionsByID:            map[uint64]*session{},
		registrations:           map[pattern][]*registration{},
		keptSubscriptions:       map[pattern][]*subscription{},
	}
}

// reportViolation records a violation of a rule.
func (l *ledger) reportViolation(rule, format string, args ...any) {
	if len(l.violations) < maxLedgerViolations {
		v := violation{l.clock(), rule, fmt.Sprintf(format, args...)}
		l.violations = append(l.violations, v)
		if l.onViolation != nil {
			l.onViolation(v)
		}
	}
}

// matches reports whether the pattern matches the URI
// (advanced/pubsub_pattern_based_subscription.md). It is independent of the router's matching code.
func (p pattern) matches(uri string) bool {
	switch p.match {
	case wamp.Prefix:
		return len(uri) >= len(p.uri) && uri[:len(p.uri)] == p.uri
	case wamp.Wildcard:
		want := uriComponents(p.uri)
		got := uriComponents(uri)
		if len(want) != len(got) {
			return false
		}

		for i := range want {
			if want[i] != "" && want[i] != got[i] {
				return false
			}
		}
		return true
	}
	return p.uri == uri
}

func uriComponents(uri string) (list []string) {
	from := 0
	for i := 0; i <= len(uri); i++ {
		if i == len(uri) || uri[i] == '.' {
			list = append(list, uri[from:i])
			from = i + 1
		}
	}
	return list
}

// isActiveAt reports whether something with the given end time still existed at the time at. An end
// time of 0 means that it has not ended.
func isActiveAt(end, at int64) bool { return end == 0 || end > at }
