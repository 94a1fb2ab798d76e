package worker

import (
	"time"

	"kleeblatt/broker"
	"kleeblatt/broker/eventstore"
	"kleeblatt/broker/history"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// WorkerConfig configures a Worker.
type WorkerConfig struct {
	Index  int    // this worker's index, which is less than Count
	Count  int    // the number of workers on this node, at most topics.MaxWorkers
	Node   string // the name of this node
	Realms *route.Realms

	// Rand returns uniformly distributed bits. It must be unpredictable, because session ids are
	// drawn from it.
	Rand     func() uint64
	Agent    string // the agent name that WELCOME reports
	Epoch    int64  // Unix time in milliseconds at which Input.Now is 0; used for timestamps
	Limits   Limits
	Throttle *auth.Throttle   // limits failed logins, and is shared by the workers; nil: no limit
	Hooks    []*InstalledHook // the message hooks that the worker starts with

	// KeptBytes bounds the replay buffers of the node, which its workers share; 0: the default.
	KeptBytes      int
	KeptTopicBytes int // the replay buffer limit per subscription and worker; 0 selects the default
	PageBytes      int // the size of a replay or replication message; 0 selects the default
	ReaderBatch    int // the value of eventstore.Config.ReadersPerBatch
	OutboxBytes    int // the capacity of a connection's outbox; 0 if unknown

	Key         []byte     // the key that authenticates positions and receipts; the same on all nodes
	KeyIsPublic bool       // the cluster has no secret, so clients can derive Key
	DrainClose  DrainClose // how a graceful shutdown ends the sessions

	// BacklogBytes returns how much output waits for a connection whose socket is full. It may be
	// nil.
	BacklogBytes func(Conn) int
	// WindowBytes returns how much more output a client can take without delay. It may be nil.
	WindowBytes func(Conn) int
	// DelayedBytes limits the node's events that wait for x_newest or for a resume. Each worker
	// gets an equal share. 0 means no limit.
	DelayedBytes int64
	ResumeGrace  time.Duration // how long a client may take to resume; 0: the default
	LeaveGrace   time.Duration // how long the peers keep the sessions of a silent node; 0 if unknown
	Started      int64         // the value of Input.Now when the worker is created

	// MetricsPrefixes lists URI prefixes. The traffic of the procedures and topics under them is
	// counted exactly, from the worker's start.
	MetricsPrefixes []string
	// IgnoredErrors are the error URIs that do not count for the alarm calls_failing.
	IgnoredErrors []string
	// NumbersInvocationsFromOne starts the invocation ids at 1 in all realms. Tests with scripted
	// callees set it.
	NumbersInvocationsFromOne bool
	Compress                  route.Compression // the compression of roles that specify none; 0 means off
	// StepLimit, unless 0, replaces the bounds on the sessions, subscriptions and positions that
	// one step handles. The simulator sets it.
	StepLimit             int
	BytesBetweenPositions int // the value of eventstore.Config.BytesBetweenPositions
}

// Stats are a worker's metrics. The fields up to SlowSessions are gauges; the rest count since the
// worker's start.
type Stats struct {
	Sessions           int
	Subscriptions      int // distinct subscriptions with a subscriber on this worker
	Registrations      int // the registrations that this worker's sessions hold
	CallsPending       int // calls whose caller is on this worker
	InvocationsPending int // calls whose callee is on this worker
	// invocations whose call has ended, and whose handler still holds a place of concurrency
	InvocationsAbandoned int
	// congested sessions that read less than their min_read_rate, or whose senders have stopped
	// waiting
	SlowSessions int

	Received   [wamp.MessageTypeBound]uint64 // client messages that could be parsed, by type
	Sent       uint64                        // messages passed to connections, including events
	Published  uint64                        // publications that this worker has accepted
	Events     uint64                        // EVENTs passed to connections
	Calls      uint64                        // calls that this worker's sessions have made
	Posts      uint64                        // frames sent to other workers of this node
	Violations uint64                        // sessions ended for a protocol violation

	// NotAuthorized counts the requests that a role's rules denied, by action, including
	// unacknowledged publications.
	NotAuthorized [auth.NumActions]uint64
	// Denied counts the logins that were refused for a wrong identity or credential.
	Denied     uint64
	Callouts   uint64 // auth callouts: calls to authenticators and authorizers
	Unanswered uint64 // auth callouts that got no usable response
	// RechecksFailed counts the grants that could not be authorized again, because the authorizer
	// failed.
	RechecksFailed uint64
	Crowded        uint64 // logins that a session limit has refused
	Throttled      uint64 // times that a session was paused for exceeding its rate
	RateClosed     uint64 // sessions closed for exceeding their rate

	// Oversized counts the messages that were refused, or lost their payload, because they exceeded
	// the role's size limit or were nested too deeply.
	Oversized      uint64
	EventsTooLarge uint64 // events not sent because they exceed the receiver's maximum message size
	// EventsUncarriable counts the events that were not sent because the receiver's serializer
	// cannot represent the payload.
	EventsUncarriable uint64
	EventsQuarantined uint64 // events not sent because the subscription had to be authorized again
	UnreadDropped     uint64 // messages that were waiting when their connection was reset, and were not handled
	EventsRetained    uint64 // retained events sent to new subscribers; included in Events

	// events that waited for a background payload conversion; each is later also counted as sent or
	// not sent
	EventsDeferred  uint64
	EventsDropped   uint64                    // events dropped because the receiver's outbox was full (policy drop)
	SlowClosed      uint64                    // sessions closed for a full outbox
	RepliesLate     uint64                    // responses to calls that had already ended
	ProgressLate    uint64                    // chunks of progressive calls that had already ended
	Rerouted        uint64                    // calls that a callee returned as unavailable
	Skipped         uint64                    // times that a call has skipped a failing callee
	Failed          [numFailureReasons]uint64 // calls that the router ended with an error, by reason
	BadFrames       uint64                    // frames that could not be parsed
	HistoryTooLarge uint64                    // publications that were too large for a history

	// The checks of a topic's subscribers that were skipped for lack of memory. Those that involve
	// a testament are counted separately.
	RetainedUnchecked, TestamentsUnchecked uint64

	Testaments uint64 // testaments published, of this worker's sessions or of a lost node's
	Pauses     uint64 // times that reading from a session was paused
	// times that a publisher was paused because the event loop could not write its events fast
	// enough
	OverloadPauses uint64
	// StuckNodes counts how often a node's full link made no progress, so that publishers stopped
	// waiting for it.
	StuckNodes uint64
	// NearWaitTimeouts counts the waits for near peers, or for a session's subscriptions, that have
	// ended by a limit of time or memory.
	NearWaitTimeouts uint64

	CallErrors [numErrorSources]uint64 // calls of this worker's sessions that ended in an error

	Limited route.LimitCounts // requests that a limit has refused; see LimitsReached
	Store   eventstore.Stats
	// ConfirmationTimeouts counts the kept subscriptions that have waited for
	// eventstore.SubscriptionStartTimeout.
	ConfirmationTimeouts uint64
	LocalStarts          uint64 // the starts of kept subscriptions that needed no new confirmation
	// EarlyReads counts the history reads that began before their confirmations, and RepeatedReads
	// those that did not suffice.
	EarlyReads, RepeatedReads uint64

	CallTimes DurationHistogram // the times from a CALL to its RESULT or ERROR
	JoinTimes DurationHistogram // the times from HELLO to WELCOME
	// the counters by realm index; the last entry sums all further realms
	Realms [MaxRealmsWithOwnCounters + 1]RealmStats
}

// LimitsReached returns how often the worker has reached each limit.
func (s *Stats) LimitsReached() route.LimitCounts {
	counts := s.Limited

	// These limits share their counters with other metrics.
	counts[route.LimitRate] += s.Throttled + s.RateClosed
	counts[route.LimitMessage] += s.Oversized
	counts[route.LimitKeptBytes] += s.Store.Trimmed
	counts[route.LimitHistoryEventSize] += s.HistoryTooLarge
	return counts
}

// CallFailureReason is a reason for which the router itself ends a call.
type CallFailureReason uint8

const (
	FailedNoProcedure CallFailureReason = iota // the procedure is not registered
	FailedBusy                                 // all callees are at their concurrency limit, or unavailable
	FailedTimeout                              // the caller's timeout has expired
	FailedNodeLost                             // the callee's node cannot be reached
	FailedCalleeLeft                           // the callee's session has ended; counted on the callee's worker
	numFailureReasons
)

// CallFailureReasonNames holds the name of each CallFailureReason in metrics.
var CallFailureReasonNames = [numFailureReasons]string{
	"no_such_procedure", "busy", "timeout", "node_lost", "callee_left",
}

// Worker routes the messages of one event loop's sessions. It is a state machine that its owner
// drives with Step.
type Worker struct {
	config        WorkerConfig
	limits        Limits
	selfWorkerSet topics.WorkerSet // the set that contains only this worker

	// Sessions.
	sessions sessionTable
	incomingMessages
	logins        loginState
	authorization authorizationState
	callouts      calloutState
	hooks         hookRunner
	resourceUsage resourceUsage
	testaments    testaments
	cleanupQueue  cleanupQueue
	drainState    drainState

	// Publish and subscribe.
	subscribers         broker.Local
	subscriptionsByID   subscriptions
	retainedReplays     retainedReplaySet
	retainedValues      retainedValues
	newestSubscriptions newestState
	presence            presenceRooms
	eventRecovery       recoveryState
	histories           history.Store

	// Calls.
	outgoingCalls   *dealer.Calls
	openInvocations *dealer.Invocations
	registrations   registrations

	// Other nodes, the tables and time.
	peers     peerStates
	pauses    pauseTracker
	proposals proposals
	timers    timers

	// The state of the current step. The step's effects point into this memory, and are valid until
	// the next step.
	now         int64
	effects     []Effect
	arena       []byte // the encoded messages and frames
	fanout      fanoutState
	transcoding transcodingState
	scratch     scratchBuffers

	callbacks boundCallbacks

	// These fields take several KiB. They come last because the compiler adds an explicit nil check
	// to each access to a field beyond the first 4 KiB of a struct.
	operatorMetrics
	callData        callDataPools
	procedureCache  procedureCache
	topicMatchCache matchCache

	near nearWaits
}

// incomingMessages are the clients' messages that the worker has read, but not yet handled.
type incomingMessages struct {
	currentInput clientInput
	inboxes      *inboxes
}

// clientInput is the client message that the worker is handling.
type clientInput struct {
	parser         codec.Parser
	message        codec.Message
	encodedMessage []byte // the encoded message; set only during dispatch
	receivedAt     int64
	isRedispatch   bool // the request id is checked at another time
}

// boundCallbacks holds method values of the worker that are bound once, because creating a method
// value allocates.
type boundCallbacks struct {
	subscriptionDropped func(id uint64, last bool)
	endingSlot          uint32 // the slot of the ending session for which subscriptionDropped is called
	callDropped         func(dealer.Call)
	callLost            func(dealer.Call)
	invocationDropped   func(dealer.Invocation)
	invocationLost      func(dealer.Invocation)
}

// NewWorker returns a worker without sessions.
func NewWorker(c WorkerConfig) *Worker {
	if c.Count < 1 || c.Count > topics.MaxWorkers || c.Index < 0 || c.Index >= c.Count {
		panic("worker: no such worker")
	}

	w := &Worker{
		config:          c,
		limits:          c.Limits.withDefaults(),
		selfWorkerSet:   1 << c.Index,
		outgoingCalls:   dealer.NewCalls(c.Rand()),
		openInvocations: dealer.NewInvocations(c.Rand()),
	}
	w.callbacks = boundCallbacks{
		subscriptionDropped: w.onSubscriptionDropped,
		callDropped:         w.abandonCall,
		callLost:            w.failLostCall,
		invocationDropped:   w.failInvocation,
		invocationLost:      w.interruptLostInvocation,
	}

	c.Realms.HistoryClock().SetWall(0, c.Epoch) // until the cluster loop sets the cluster's time

	w.transcoding.inspectArenaThreshold = minAnnouncedMessageBytes
	w.trafficMeter = traffic.NewMeter(traffic.Config{
		Now:               c.Started,
		RandomSeed:        uint64(c.Epoch)<<8 + uint64(c.Index),
		MetricURIPrefixes: c.MetricsPrefixes,
		IgnoredErrors:     c.IgnoredErrors,
	})

	w.hooks = hookRunner{worker: w, sessions: &w.sessions}
	w.testaments = testaments{
		bySlot:       map[uint32]*sessionTestaments{},
		worker:       w,
		slots:        &w.sessions,
		limits:       &w.limits,
		scratchFrame: &w.scratch.reparsedFrame,
	}
	w.diagnostics = diagnostics{worker: w, slots: &w.sessions}
	w.presence = presenceRooms{
		worker:             w,
		sessions:           &w.sessions,
		quarantine:         &w.authorization.quarantine,
		transcoding:        &w.transcoding,
		stats:              &w.stats,
		listBytesPerUpdate: w.limits.queueBytes(maxMemberListBytes / c.Count),
	}
	w.newestSubscriptions = newestState{worker: w, sessions: &w.sessions, diagnostics: &w.diagnostics, stats: &w.stats}
	w.drainState = drainState{worker: w, sessions: &w.sessions, calls: w.outgoingCalls, invocations: w.openInvocations}
	w.registrations.failing = failingCallees{worker: w, skipped: map[registrationKey]skippedCallee{}}
	w.tail.worker = w

	w.sessions.init()
	w.inboxes = newInboxes(w)
	w.logins.init(&w.limits)
	w.authorization.init(w)
	w.resourceUsage.init(&c)
	w.peers.init()
	w.proposals.init()
	w.initEventStore()
	w.near.init(w)
	w.topicMatchCache.setPolicy(c.Realms.Policy())
	w.callouts.init(w, &w.sessions, w.outgoingCalls, &w.stats, &w.limits)
	w.pauses.init(w)
	w.retainedValues.init(w)
	w.retainedReplays.init(w, &w.authorization.quarantine, c.OutboxBytes)
	w.pauses.resultBackpressure = newResultBackpressure(w)

	w.callData.init(w.openInvocations, &w.limits)
	w.callData.httpCalls = newHTTPCalls(w)
	w.callouts.httpCalls = &w.callData.httpCalls
	w.SetHooks(c.Hooks)
	return w
}

// Stats returns the counters.
func (w *Worker) Stats() Stats {
	s := w.stats
	s.Subscriptions = w.subscriptionsByID.len()
	s.Registrations = len(w.registrations.indexByKey)
	s.Store = w.eventRecovery.store.Stats()
	s.CallsPending = w.outgoingCalls.Len()
	s.InvocationsAbandoned = w.openInvocations.Abandoned()
	s.InvocationsPending = w.openInvocations.Len() - s.InvocationsAbandoned
	return s
}

// Sessions returns the number of open sessions.
func (w *Worker) Sessions() int { return w.stats.Sessions }

// CallsWith reports whether any call is in flight between this worker and the node, in either
// direction.
func (w *Worker) CallsWith(node route.NodeSlot) bool {
	return w.outgoingCalls.OfNode(uint8(node))+w.openInvocations.OfNode(uint8(node)) > 0
}

// Step handles one input and appends its effects to out. The effects alias the worker's memory
// until the next Step.
func (w *Worker) Step(in *Input, out []Effect) []Effect {
	w.now = in.Now
	w.effects = out

	// Reclaim the memory of the previous step's effects.
	if cap(w.arena) > maxReusedArenaBytes {
		w.arena = nil
		clear(out[len(out):cap(out)]) // old effects would pin the arena, and each that it has outgrown
	}
	w.arena = w.arena[:0]
	w.fanout.reset()
	w.scratch.reset()
	w.hooks.clearReports()
	if w.transcoding.needsReset {
		w.transcoding.reset()
		w.fanout.sharedPayloads = nil
	}

	switch in.Kind {
	case InMessage:
		if !w.sessions.isLastSender(in.Conn) && !w.sessions.findSender(in.Conn) {
			break
		}
		if slot := w.sessions.lastSenderSlot; w.sessions.sessions[slot].orderFlags == 0 {
			w.onMessage(slot, in.Bytes)
		} else {
			w.inboxes.onArrival(slot, in.Bytes)
		}
	case InFrame:
		w.onFrame(in.Node, in.Bytes)
	default:
		w.fanout.batch.end()
		w.onControlInput(in)
		w.fanout.batch.end() // the input may have released queued messages
	}

	if len(w.callouts.finishedCallouts) > 0 {
		w.fanout.batch.end()
		w.callouts.runCallbacks()
		w.fanout.batch.end()
	}
	if len(w.arena) > w.transcoding.inspectArenaThreshold {
		w.postprocessOutput(in, len(out))
	}

	// For most messages no deadline has changed, so scheduleWake is skipped.
	if _, callsDue := w.outgoingCalls.NextDeadline(); callsDue || w.timers.earliestDeadline() != w.timers.wakeAt {
		w.scheduleWake()
	}

	out = w.effects
	w.effects = nil
	return out
}

// onControlInput handles an input that is neither a message nor a frame.
func (w *Worker) onControlInput(in *Input) {
	switch in.Kind {
	case InOpened:
		w.onConnectionOpened(in)
	case InClosed:
		w.onConnectionClosed(in)
	case InOutboxPressure:
		if slot, ok := w.sessions.byConn.get(uint64(in.Conn)); ok {
			if in.Token == 0 || !w.pauses.resultBackpressure.slowCallers.cancelIfResultRejected(in.Token) {
				w.onOutboxPressure(slot, in.Level, in.On || in.Token != 0)
			}
		}
	case InMessageDecompressed:
		w.onMessageDecompressed(in)
	case InOversizedMessage:
		if slot, ok := w.sessions.byConn.get(uint64(in.Conn)); ok {
			w.inboxes.onTruncatedArrival(slot, in.Bytes)
		}
	case InProposalResult:
		w.onProposalApplied(in)
	case InRegistrationRevoked:
		w.onRegistrationRevoked(in)
	case InNodeLost:
		w.onNodeLost(in.Node)
	case InNodeUp:
		w.peers.unreachableNodes.Remove(uint8(in.Node))
	case InPeerAwaited:
		w.near.onPeerChanged(uint8(in.Node), in.Level)
	case InTablesConfirmed:
		w.near.onTablesConfirmed(in.ID, in.On)
	case InNodeLeaving:
		w.peers.isLeaving[in.Node] = in.On
	case InNodeLate:
		w.onNodeLate(uint8(in.Node), in.On, int(in.ID))
	case InLinkAllowance:
		w.onLinkAllowance(uint8(in.Node), int(in.ID), int(in.Token))
	case InLinkPressure:
		w.onLinkPressure(in.Node, in.On)
	case InPublisherLimit:
		w.pauses.publisherLimit.setAllowance(int64(in.ID))
	case InTick:
		w.onTick()
	case InDrain:
		if in.On {
			w.drainState.start(w.now, in.Within)
		} else {
			w.drainAllSessionsNow()
		}
	case InLoneDrain:
		w.drainState.enterLoneStage(in.Level)
	case InPostponeDrainClose:
		w.drainState.setPostponeCloses(in.On)
	case InHistoryCommand:
		w.onHistoryCommand(in)
	case InPresenceUpdate:
		w.presence.onUpdate(in.Presence)
	case InPrematureTestament:
		w.testaments.renewPublicationID(in.Session, in.ID)
	case InOrphanedTestament:
		w.testaments.onOrphaned(in.Text, in.Token)
	case InRetainedMissed:
		w.retainedValues.onMissed(in)
	case InTablesSettled:
		w.retainedValues.corrections.onSettledReport(w.now, in.On)
	case InHistoryRecorded:
		w.onHistoryConfirmed(in.ID, int64(in.Token))
	case InHistorySynced:
		w.eventRecovery.withheldAcks.onSynced(in.Text, int64(in.Token), w.now)
	case InEventStoreView:
		w.onEventStoreView(in.View)
	case InRealmsFreed:
		w.onRealmsFreed(in.Freed)
	case InQueryResponse:
		w.onQueryResponse(in)
	case InHTTPResponse:
		w.callData.httpCalls.onResponse(in.Token)
	case InPayloadConverted:
		w.onConverted()
	case InEventsLost:
		w.eventRecovery.lossCloses.schedule(w, in.Loss.Subscriptions)
	case InKill:
		w.onKill(in)
	case InRevocationSweep:
		w.continueRevocationSweep(in.Sweep)
	case InQuarantine:
		w.authorization.quarantine.begin(in.ID, in.Node)
	case InUnsubscribe:
		w.onRemoveSubscriber(in)
	case InReloaded:
		w.topicMatchCache.setPolicy(w.config.Realms.Policy())
		w.onReloaded()
	}
}

// onConnectionClosed ends the session of a closed connection, after the messages that it has left.
func (w *Worker) onConnectionClosed(in *Input) {
	slot, ok := w.sessions.byConn.get(uint64(in.Conn))
	if !ok || w.inboxes.tryPostponeClose(slot, in) {
		return
	}

	w.setEndReason(End{Cause: EndConnectionLost, Lost: in.Lost, TimedOut: in.On})
	w.terminateSession(slot, stateClosing)
	w.dropHeldOutput(in.Conn)
	w.near.responses.drop(in.Conn)
	w.sessions.remove(slot)
}

func (w *Worker) emitEffect(e Effect) { w.effects = append(w.effects, e) }

// newEffect appends an effect whose fields the caller sets in place. It is cheaper than emitEffect,
// for the most frequent effects.
func (w *Worker) newEffect(kind EffectKind) *Effect {
	n := len(w.effects)
	if n == cap(w.effects) {
		w.effects = append(w.effects, Effect{Kind: kind})
		return &w.effects[n]
	}

	w.effects = w.effects[:n+1]
	e := &w.effects[n]
	*e = Effect{}
	e.Kind = kind
	return e
}

// send emits arena[at:] as one message to the session's connection.
func (w *Worker) send(slot uint32, at int, urgent bool) {
	w.stats.Sent++
	e := w.newEffect(FxSend)
	e.Urgent = urgent
	e.Conn = w.sessions.receivers[slot].conn
	e.Bytes = w.arena[at:len(w.arena):len(w.arena)]
	if w.trafficMeter.IsLastReceiver(slot) {
		w.trafficMeter.CountToLastReceiver(len(e.Bytes))
	} else {
		w.countSent(slot, len(e.Bytes))
	}
}

// sendBytes emits msg as one message to the session's connection. Unlike Worker.send, it does not
// require the message to be at the end of the arena.
func (w *Worker) sendBytes(slot uint32, msg []byte, urgent bool) {
	w.stats.Sent++
	w.countSent(slot, len(msg))
	e := w.newEffect(FxSend)
	e.Conn = w.sessions.receivers[slot].conn
	e.Bytes = msg
	e.Urgent = urgent
}

// proposeTableChange emits a change of the tables. InProposalResult reports the outcome with the
// same token.
func (w *Worker) proposeTableChange(op route.Op, token uint64) {
	op.Worker = uint8(w.config.Index)
	w.emitEffect(Effect{Kind: FxPropose, Op: w.scratch.addOp(op), Token: token})
}

// notifyTables emits an operation for the cluster loop that gets no response, such as a change of
// the session directory.
func (w *Worker) notifyTables(op route.Op) {
	op.Worker = uint8(w.config.Index)
	w.emitEffect(Effect{Kind: FxNotifyClusterLoop, Op: w.scratch.addOp(op)})
}

// scheduleWake requests an InTick at the earliest deadline, unless an earlier one is already
// requested.
func (w *Worker) scheduleWake() {
	next := w.timers.earliestDeadline()
	if at, ok := w.outgoingCalls.NextDeadline(); ok && (next == 0 || at < next) {
		next = at
	}

	if next != 0 && (w.timers.wakeAt == 0 || next < w.timers.wakeAt) {
		w.timers.wakeAt = next
		w.emitEffect(Effect{Kind: FxWakeAt, N: next})
	}
}

// onMessage handles a client message whose turn has come, in any session state.
func (w *Worker) onMessage(slot uint32, msg []byte) {
	w.fanout.batch.onNextInput()
	s := &w.sessions.sessions[slot]
	if w.authorization.reloadRecheck.isRunning {
		w.applyReload(slot)
	}

	if s.state == stateClosing {
		return
	}

	w.currentInput.receivedAt = w.now
	m := &w.currentInput.message
	if err := w.currentInput.parser.Parse(w.sessions.receivers[slot].serializer, msg, m); err != nil {
		if s.state == stateAwaitingGoodbye {
			return
		}

		// err may quote the client's secret, so the log does not get it.
		if _, challenged := w.logins.awaitingAuthenticate[slot]; challenged {
			w.setEndReason(End{
				Cause:  EndByRouter,
				Reason: wamp.ErrProtocolViolation,
				Text:   "the response to CHALLENGE is malformed",
			})
		}
		w.onParseError(slot, m, err)
		return
	}

	w.stats.Received[m.Type]++
	switch s.state {
	case stateOpen:
		if w.trafficMeter.IsLastSender(slot) {
			w.trafficMeter.CountFromLastSender(len(msg))
		} else {
			w.countReceived(slot, m.Type, len(msg))
		}

		if !s.tryChargeToRateLimit(w.now, m.Type) && !w.chargeMessageToRateLimit(slot, changesTables(m)) {
			return
		}
		if len(msg) > s.role.maxRoleMessageBytes {
			w.refuseOversized(slot, m)
			return
		}
		if s.realm.Strict {
			if err := w.currentInput.parser.CheckStrict(m.Type); err != nil {
				w.abortForViolation(slot, err.Error())
				return
			}
		}

		w.currentInput.encodedMessage = msg
		w.dispatchMessage(slot, m)
		w.currentInput.encodedMessage = nil
	case stateOpening:
		w.onMessageBeforeWelcome(slot, m)
	case stateAwaitingGoodbye:
		if m.Type == wamp.Goodbye || m.Type == wamp.Abort {
			w.closeConnection(slot)
		}
	}
}

// dispatchMessage passes a message of an open session to the handler for its type.
func (w *Worker) dispatchMessage(slot uint32, m *codec.Message) {
	switch m.Type {
	case wamp.Publish:
		switch {
		case !w.sessions.sessions[slot].isNewRequestID(m.Request) && !w.checkRequestID(slot, m):
			return
		case hasNoPublishOptions(m) && w.fanout.batch.tryContinue(slot, m.URI):
			w.publishInBatch(slot, m)
		default:
			w.onPublish(slot, m)
		}
	case wamp.Call:
		if w.sessions.sessions[slot].isNewRequestID(m.Request) ||
			((w.currentInput.isRedispatch || !w.handleAsChunk(slot, m)) && w.checkRequestID(slot, m)) {
			w.onCall(slot, m)
		}
	case wamp.Yield:
		w.onYield(slot, m)
	case wamp.Error:
		w.onInvocationError(slot, m)
	case wamp.Cancel:
		w.onCancel(slot, m)
	case wamp.Subscribe:
		if w.checkRequestID(slot, m) {
			w.onSubscribe(slot, m)
		}
	case wamp.Unsubscribe:
		if w.checkRequestID(slot, m) {
			w.onUnsubscribe(slot, m)
		}
	case wamp.Register:
		if w.checkRequestID(slot, m) {
			w.onRegister(slot, m)
		}
	case wamp.Unregister:
		if w.checkRequestID(slot, m) {
			w.onUnregister(slot, m)
		}
	case wamp.Goodbye:
		w.onGoodbye(slot)
	case wamp.Abort:
		w.setEndReason(End{Cause: EndAborted, Reason: string(m.URI)})
		w.terminateSession(slot, stateClosing)
		w.emitEffect(Effect{Kind: FxClose, Conn: w.sessions.receivers[slot].conn})
	default:
		w.abortForViolation(slot, m.Type.String()+" is not expected in an open session")
	}
}

// checkRequestID validates a request id (IDS-06), and aborts the session if it is wrong. Strict
// realms require the previous id plus one, wrapping to 1 after 2^53. Other realms accept any valid
// id.
func (w *Worker) checkRequestID(slot uint32, m *codec.Message) bool {
	if m.Request == 0 || m.Request > wamp.MaxID {
		w.abortForViolation(slot, "request id out of range")
		return false
	}

	s := &w.sessions.sessions[slot]
	if s.realm.Strict && !w.currentInput.isRedispatch {
		if m.Request != s.lastRequestID%wamp.MaxID+1 {
			w.abortForViolation(slot, "request ids must increase by 1 with each request")
			return false
		}
		s.lastRequestID = m.Request
	}
	return true
}

// isNewRequestID reports whether this id certainly starts a new request and passes checkRequestID.
func (s *session) isNewRequestID(id uint64) bool {
	return id > s.lastProgressiveCallID && id <= wamp.MaxID && !s.realm.Strict
}

// failRequest responds to a request with ERROR. If text is empty, it uses the default text of the
// error URI.
func (w *Worker) failRequest(slot uint32, typ wamp.MessageType, request uint64, uri, text string) {
	w.failRequestWithCause(slot, typ, request, uri, text, w.drainState.causeOf(typ, uri))
}

func (w *Worker) failRequestWithCause(slot uint32, typ wamp.MessageType, request uint64, uri, text, cause string) {
	if w.sessions.sessions[slot].state != stateOpen {
		return
	}
	if text == "" {
		text = defaultErrors[uri].text
	}

	at := len(w.arena)
	w.arena = codec.AppendErrorWithCause(w.arena, w.sessions.receivers[slot].serializer, typ, request, uri, text,
		cause)
	w.send(slot, at, true)
}
