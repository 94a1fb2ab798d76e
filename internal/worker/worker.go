package worker

import (
	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/eventstore/history"
	"kleeblatt/internal/hook"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// WorkerConfig is what a Worker has to know.
type WorkerConfig struct {
	Index  int // this worker's number, < Count
	Count  int // workers of this node, ≤ broker.MaxWorkers
	Node   string
	Realms *route.Realms
	// Rand returns uniformly distributed bits. Session ids come from it: it must not be predictable from
	// outside.
	Rand     func() uint64
	Agent    string // what WELCOME says
	Epoch    int64  // wall clock, milliseconds since 1970, at the zero of Input.Now; stands in challenges
	Limits   Limits
	Throttle *auth.Throttle // of failed logins, shared by the workers; nil: none
	Judges   []*Judge       // the first ones, see SetJudges
	// KeptBytes bounds the replay buffers of the node, of which each worker gets an equal share; 0: the default.
	KeptBytes   int
	PageBytes   int    // of a replay or replication message; 0: the default
	OutboxBytes int    // of a connection; 0: unknown
	Key         []byte // authenticates positions and receipts; the same on all nodes
	DrainClose  DrainClose
}

// Stats are a worker's counters, all since its start but for the first, which tell how many there are now.
type Stats struct {
	Sessions           int
	Subscriptions      int // different ones that have a subscriber on this worker
	Registrations      int // of sessions of this worker
	CallsPending       int // of callers of this worker
	InvocationsPending int // of callees of this worker
	SlowSessions       int // that used up the time that publishers wait for them, and have not drained since

	Messages   uint64                        // received from clients
	Received   [wamp.MessageTypeBound]uint64 // of them those that could be read, by type
	Sent       uint64                        // handed to connections, events included
	Published  uint64
	Events     uint64 // handed to connections
	Calls      uint64
	Posts      uint64 // frames to other workers of this node
	Forwarded  uint64 // frames to other nodes
	Violations uint64 // sessions ended for a protocol violation
	// requests that the rules of a role denied, by action; a PUBLISH may not have been told
	NotAuthorized [auth.ActionBound]uint64
	// clients that did not get in because their identity or their proof was wrong
	Denied     uint64
	Inquiries  uint64 // questions to authenticators and authorizers
	Unanswered uint64 // of them those that got no answer, or none that makes sense
	Crowded    uint64 // clients that did not get in: there are as many sessions as may be
	Throttled  uint64 // times that a session was not read, for its rate
	RateClosed uint64 // sessions closed for it
	// messages not carried out, or without their payload: longer than the session's role allows, or nested
	// too deep
	Oversized         uint64
	EventsTooLarge    uint64           // not sent: larger than the receiver takes
	EventsUncarriable uint64           // not sent: the receiver's serializer cannot say it
	EventsDropped     uint64           // not queued: the receiver's outbox was full (policy drop)
	SlowClosed        uint64           // sessions closed for a full outbox
	RepliesLate       uint64           // of calls that are over
	ProgressLate      uint64           // of calls that are over: further CALLs of callers that did not know it yet
	Rerouted          uint64           // calls that their callees gave back as unavailable
	Failed            [failures]uint64 // calls that the router ended with an error, by reason
	BadFrames         uint64           // frames that could not be read
	HistoryTooLarge   uint64           // publications that were not kept in a history
	RetainedCut       uint64           // retained events that a SUBSCRIBE did not bring, since there were too many
	Testaments        uint64           // published at the end of sessions of this worker
	Pauses            uint64           // episodes in which a publisher was not read
	// times that a node's full link did not move, and publishers stopped waiting for it
	StuckNodes uint64

	Limited route.LimitCounts
	Store   eventstore.Stats

	CallTimes Durations                     // from a CALL to its RESULT or ERROR
	JoinTimes Durations                     // from HELLO to WELCOME
	Realms    [RealmsCounted + 1]RealmStats // by the realm's index; the last ones are of all further realms
}

// Failure is a reason for which the router itself ends a call.
type Failure uint8

const (
	FailedNoProcedure Failure = iota // the procedure is not registered
	FailedBusy                       // all callees are at their limit
	FailedTimeout                    // the time that the caller gave is over
	FailedNodeLost                   // the callee's node cannot be reached
	FailedCalleeLeft                 // counted where the callee was
	failures
)

// FailureNames are the reasons' names in metrics.
var FailureNames = [failures]string{"no_such_procedure", "busy", "timeout", "node_lost", "callee_left"}

// Worker is the router of the sessions of one loop: a state machine that is stepped by its owner.
type Worker struct {
	config WorkerConfig
	limits Limits
	me     broker.WorkerSet // this worker alone
	random func() uint64
	stats  Stats

	sessions   []session  // by slot
	receivers  []receiver // by slot
	free       []uint32
	byConn     slotTable
	byID       slotTable
	lastTalker uint32 // the slot that the last message came from

	local         broker.Local
	holdings      map[uint32]int          // by slot, see Worker.holding
	subscribers   int                     // as last charged to the budget of the tables
	topics        map[uint64]subscription // by id: what is held on this worker
	caller        *dealer.Calls
	callee        *dealer.Invocations
	registrations registrations
	early         earlyCalls
	proposals     proposals
	exchanges     map[uint32]exchange      // by slot: clients that have been challenged
	channels      map[uint32]*auth.Channel // by slot: of connections over TLS whose clients have not got in yet
	replayed      replayed
	histories     history.Store
	store         *eventstore.Store
	host          storeHost
	resumables    []*resumable          // by slot, for receivers with the flag resumes
	publishers    map[uint32]*publisher // by slot: of sessions that use x_once
	queries       map[*eventstore.Reader]query
	acks          acks
	keeping       keeping
	newest        newest
	wills         map[uint32]*will // by slot: of sessions that have testaments
	cache         matchCache
	procedures    procedures
	verdicts      verdicts
	grants        map[grantKey]*grant
	quotas        map[*route.Role]*quota
	heldSince     map[uint32]int64  // by slot: since when a session is held up for its rate, and has not caught up
	asked         map[uint32]uint64 // by slot: the last call with a long answer, which may be over
	inquiries     inquiries
	leavers       leavers
	review        review
	pauses        pauses
	timers        timers
	lost          broker.NodeSet // nodes that calls go to only for want of others
	lagging       broker.NodeSet // nodes whose link is full, and waited for
	timed         broker.NodeSet // nodes that a nodeTimer is set for
	// nodes whose link is full and does not move: no session waits for them until it has drained
	stuck       broker.NodeSet
	wakeAt      int64             // what the owner was last asked for
	end         End               // why the session ends that is about to
	uncarriedAt int64             // when a person was last told of events that some receivers cannot be sent; 0: never
	unusableAt  int64             // when a person was last told that an authenticator gave no answer that can be used
	judges      []*Judge          // nil: nobody judges what clients send
	faults      map[uint32]faults // by slot: sessions whose messages made hooks fail
	draining    bool
	stayers     []stayer // while it drains: sessions with calls under way
	turns       turns    // while it drains
	postponed   postponed

	// Memory of the step under way and of the effects that it returned.
	now       int64
	out       []Effect
	arena     []byte
	ops       []route.Op
	element   []byte     // of a session that joins
	conns     []Conn     // receivers of events, one audience behind the other
	able      []Conn     // those of them who take an event that is too large for others
	audiences []audience // of the last publication
	streak    streak
	repeat    bool     // ordinary subscribers have had the publication under way, or a later one of its stream
	rest      []Effect // scratch of announceLarge
	forms     [wamp.SerializerBound]form
	formed    serializers // which of them are of the publication under way
	spread    bool        // able, forms, transcoded or judgements hold something

	parser     codec.Parser
	transcoder codec.Transcoder
	message    codec.Message
	msg        []byte     // the message under way, as its client has written it
	again      []decision // what authorizers said of it, where it is looked at again
	isAgain    bool
	cameAt     int64 // when the client's message under way came
	transcoded [wamp.SerializerBound][]byte
	passed     [wamp.SerializerBound][]byte // options that pass through, codec.PassBytesMax each or little more
	request    wire.Frame                   // what goes from a publisher or caller
	reply      wire.Frame                   // what goes back
	received   wire.Frame                   // what came from elsewhere
	refused    wire.Frame                   // a call that came back
	last       wire.Frame                   // a testament, or a retained event
	retained   []*broker.RetainedEvent
	shown      hook.Message // what hooks see of the message under way
	options    []byte       // of that, if its client does not speak MessagePack
	payload    []byte       // likewise
	judgements []Judgement
	keys       codec.Keys
	event      codec.EventDetails
	invocation codec.InvocationDetails

	// Callbacks, made once so that handing them over allocates nothing.
	unsubscribeGone func(id uint64, last bool) // of the session in ending
	ending          uint32
	callGone        func(dealer.Call)
	callLost        func(dealer.Call)
	invocationGone  func(dealer.Invocation)
	invocationLost  func(dealer.Invocation)
	untried         func(*dealer.Callee) bool
	reachable       func(*dealer.Callee) bool
	placing         *wire.Frame // the call that these two judge for
	// how many of those who refused it were passed over in this round, as they stand there
	passedOver int

	brokerFeatures, dealerFeatures []string
}

// NewWorker returns a worker without sessions.
func NewWorker(c WorkerConfig) *Worker {
	if c.Count < 1 || c.Count > broker.MaxWorkers || c.Index < 0 || c.Index >= c.Count {
		panic("worker: no such worker")
	}
	w := &Worker{
		config: c,
		limits: c.Limits.withDefaults(),
		me:     1 << c.Index,
		random: c.Rand,
		topics: map[uint64]subscription{},
		caller: dealer.NewCalls(c.Rand()),
		callee: dealer.NewInvocations(c.Rand()),
	}
	w.byConn.key = func(slot uint32) uint64 { return uint64(w.receivers[slot].conn) }
	w.byID.key = func(slot uint32) uint64 { return w.sessions[slot].id }
	w.unsubscribeGone = w.unsubscribedGone
	w.callGone = w.abandonCall
	w.callLost = w.failLostCall
	w.invocationGone = w.failInvocation
	w.invocationLost = w.interruptLost
	w.untried, w.reachable = w.isUntried, w.isReachable
	w.brokerFeatures, w.dealerFeatures = wamp.BrokerFeatures(), wamp.DealerFeatures()
	w.proposals.init()
	w.exchanges = map[uint32]exchange{}
	w.channels = map[uint32]*auth.Channel{}
	w.wills = map[uint32]*will{}
	w.newStore()
	w.verdicts = verdicts{}
	w.grants = map[grantKey]*grant{}
	w.quotas = map[*route.Role]*quota{}
	w.heldSince, w.asked = map[uint32]int64{}, map[uint32]uint64{}
	w.inquiries.init()
	w.pauses.init()
	w.SetJudges(c.Judges)
	return w
}

// Stats returns the counters.
func (w *Worker) Stats() Stats {
	s := w.stats
	s.Subscriptions, s.Registrations = len(w.topics), len(w.registrations.byID)
	s.Store = w.store.Stats()
	s.CallsPending, s.InvocationsPending = w.caller.Len(), w.callee.Len()
	return s
}

// Sessions is the number of open sessions.
func (w *Worker) Sessions() int { return w.stats.Sessions }

// CallsWith says whether calls of this worker's sessions are under way at the node, or calls from there at them.
func (w *Worker) CallsWith(node route.NodeSlot) bool {
	return w.caller.OfNode(uint8(node))+w.callee.OfNode(uint8(node)) > 0
}

// Step takes one input and appends what follows from it to out. The effects alias the worker's memory until
// its next Step.
func (w *Worker) Step(in *Input, out []Effect) []Effect {
	w.now = in.Now
	w.out = out
	w.reset()
	switch in.Kind {
	case InMessage:
		if slot, ok := w.talker(in.Conn); ok {
			w.onMessage(slot, in.Bytes)
		}
	case InFrame:
		w.onFrame(in.Node, in.Bytes)
	default:
		w.streak.end()
		w.onOther(in)
		w.streak.end() // it may have played messages that had waited
	}
	if len(w.inquiries.over) > 0 {
		w.streak.end()
		w.finishInquiries()
		w.streak.end()
	}
	if len(w.arena) > largeBytes {
		w.announceLarge(len(out))
	}
	w.scheduleWake()
	out, w.out = w.out, nil
	return out
}

// onOther takes an input that is neither a message nor a frame.
func (w *Worker) onOther(in *Input) {
	switch in.Kind {
	case InOpened:
		w.onOpened(in)
	case InClosed:
		if slot, ok := w.byConn.get(uint64(in.Conn)); ok {
			w.because(End{Cause: EndLost, Lost: in.Lost, TimedOut: in.On})
			w.terminate(slot, stateClosing)
			w.vacate(slot)
		}
	case InPressure:
		if slot, ok := w.byConn.get(uint64(in.Conn)); ok {
			w.onPressure(slot, in.Level, in.On)
		}
	case InApplied:
		w.onApplied(in)
	case InRevoked:
		w.onRevoked(in)
	case InNodeLost:
		w.onNodeLost(in.Node)
	case InNodeUp:
		w.lost.Remove(uint8(in.Node))
	case InNodePaused:
		w.onNodePaused(in.Node, in.On)
	case InTick:
		w.onTick()
	case InDrain:
		if in.On {
			w.finish(in.Within)
		} else {
			w.onDrain()
		}
	case InPostpone:
		w.onPostpone(in.On)
	case InHistory:
		w.onHistory(in)
	case InView:
		w.onView(in.View)
	case InRealmsFreed:
		w.onRealmsFreed(in.Freed)
	case InResponse:
		w.onAnswer(in)
	case InKill:
		w.onKill(in)
	case InUnsubscribe:
		w.onUnsubscribed(in)
	case InReloaded:
		w.onReloaded()
	}
}

// talker finds the session of a connection that has sent a message: most come in the wake of another from
// there.
func (w *Worker) talker(c Conn) (slot uint32, ok bool) {
	if slot = w.lastTalker; int(slot) < len(w.receivers) && w.receivers[slot].conn == c && c != 0 {
		return slot, true
	}
	if slot, ok = w.byConn.get(uint64(c)); ok {
		w.lastTalker = slot
	}
	return slot, ok
}

// reset takes the memory of the last step's effects back.
func (w *Worker) reset() {
	if cap(w.arena) > arenaKeepBytes {
		w.arena = nil
	}
	w.arena, w.conns = w.arena[:0], w.conns[:0]
	if len(w.ops) > 0 {
		clear(w.ops)
		w.ops = w.ops[:0]
	}
	if w.spread {
		w.sweep()
	}
}

// sweep empties what most steps leave empty.
func (w *Worker) sweep() {
	w.spread = false
	clear(w.judgements)
	w.judgements = w.judgements[:0]
	clear(w.forms[:])
	w.able = w.able[:0]
	for i := range w.transcoded {
		if cap(w.transcoded[i]) > arenaKeepBytes {
			w.transcoded[i] = nil
		}
	}
}

func (w *Worker) emit(e Effect) { w.out = append(w.out, e) }

// effect is emit for the most frequent effects, whose few fields the caller writes in place.
func (w *Worker) effect(kind EffectKind) *Effect {
	n := len(w.out)
	if n == cap(w.out) {
		w.out = append(w.out, Effect{Kind: kind})
		return &w.out[n]
	}
	w.out = w.out[:n+1]
	e := &w.out[n]
	*e = Effect{}
	e.Kind = kind
	return e
}

// send emits what was appended to the arena since at as one message for the session's connection.
func (w *Worker) send(slot uint32, at int, urgent bool) {
	w.stats.Sent++
	e := w.effect(FxSend)
	e.Conn, e.Bytes, e.Urgent = w.receivers[slot].conn, w.arena[at:len(w.arena):len(w.arena)], urgent
}

// sendBytes is send for a message that is not at the end of the arena.
func (w *Worker) sendBytes(slot uint32, msg []byte, urgent bool) {
	w.stats.Sent++
	e := w.effect(FxSend)
	e.Conn, e.Bytes, e.Urgent = w.receivers[slot].conn, msg, urgent
}

// propose emits a change for the tables.
func (w *Worker) propose(op route.Op, token uint64) {
	op.Worker = uint8(w.config.Index)
	w.ops = append(w.ops, op)
	w.emit(Effect{Kind: FxPropose, Op: &w.ops[len(w.ops)-1], Token: token})
}

// proposeSession emits a change for the directory.
func (w *Worker) proposeSession(op route.Op) {
	op.Worker = uint8(w.config.Index)
	w.ops = append(w.ops, op)
	w.emit(Effect{Kind: FxSession, Op: &w.ops[len(w.ops)-1]})
}

// scheduleWake asks for a step at the earliest deadline, when that is earlier than what was asked for.
func (w *Worker) scheduleWake() {
	next := w.timers.next()
	if at, ok := w.caller.NextDeadline(); ok && (next == 0 || at < next) {
		next = at
	}
	if next != 0 && (w.wakeAt == 0 || next < w.wakeAt) {
		w.wakeAt = next
		w.emit(Effect{Kind: FxWakeAt, N: next})
	}
}

func (w *Worker) onTick() {
	w.wakeAt = 0
	for c := w.caller.Due(w.now); c != nil; c = w.caller.Due(w.now) {
		w.callTimedOut(c)
	}
	for storeDue, reviewDue := false, false; ; {
		t, ok := w.timers.due(w.now)
		if !ok {
			if len(w.newest.ripe) > 0 {
				w.sendRipe()
			}
			if storeDue { // last and once, so that what it leaves for later waits for the next loop iteration
				w.tickStore()
			}
			if reviewDue {
				w.continueReview()
			}
			return
		}
		if t.kind == storeTimer {
			storeDue = true
			continue
		}
		if t.kind == reviewTimer {
			reviewDue = true
			continue
		}
		if t.kind == newestTimer {
			w.latestDue(t.key)
			continue
		}
		if t.kind == nodeTimer {
			w.nodeEpisodeOver(uint8(t.key))
			continue
		}
		if t.kind == drainTimer {
			w.finishOn()
			continue
		}
		if t.kind == leaveTimer {
			w.leaveOn()
			continue
		}
		if int(t.slot) >= len(w.sessions) || uint64(w.receivers[t.slot].conn) != t.key {
			continue // the slot has another session by now
		}
		switch t.kind {
		case helloTimer:
			if w.sessions[t.slot].state == stateOpening {
				w.abort(t.slot, wamp.ErrTimeout, "timed out waiting for HELLO or AUTHENTICATE")
			}
		case goodbyeTimer:
			if w.sessions[t.slot].state == stateGoodbye {
				w.close(t.slot)
			}
		case episodeTimer:
			w.episodeOver(t.slot)
		case rateTimer:
			w.caughtUp(t.slot)
		case pauseTimer:
			w.remotePauseOver(t.slot)
		case heldTimer, positionTimer:
			w.onResumeTimer(t)
		}
	}
}

// onMessage handles one message of a client, in whatever state its session is.
func (w *Worker) onMessage(slot uint32, msg []byte) {
	w.streak.next()
	s := &w.sessions[slot]
	if w.review.running {
		w.refresh(slot)
	}
	if s.state == stateClosing {
		return
	}
	if s.asking {
		w.holdMessage(slot, msg)
		return
	}
	w.stats.Messages++
	w.cameAt = w.now
	m := &w.message
	if err := w.parser.Parse(w.receivers[slot].serializer, msg, m); err != nil {
		if s.state == stateGoodbye {
			return
		}
		if _, challenged := w.exchanges[slot]; challenged { // err may quote the client's secret, so the log does not get it
			w.because(End{Cause: EndRouter, Reason: wamp.ErrProtocolViolation, Text: "the response to CHALLENGE is malformed"})
		}
		w.onUnreadable(slot, m, err)
		return
	}
	w.stats.Received[m.Type]++
	switch s.state {
	case stateOpen:
		if !w.charge(slot, m.Type) {
			return
		}
		if len(msg) > s.role.longest {
			w.refuseOversized(slot, m)
			return
		}
		if s.realm.Strict {
			if err := w.parser.Strictly(m.Type); err != nil {
				w.violate(slot, err.Error())
				return
			}
		}
		w.msg = msg
		w.dispatch(slot, m)
		w.msg = nil
	case stateOpening:
		w.onOpening(slot, m)
	case stateGoodbye:
		if m.Type == wamp.Goodbye || m.Type == wamp.Abort {
			w.close(slot)
		}
	}
}

// dispatch hands a message of an open session to its verb.
func (w *Worker) dispatch(slot uint32, m *codec.Message) {
	switch m.Type {
	case wamp.Publish:
		switch {
		case !w.sequential(slot, m):
		case plainMessage(m) && w.streak.goesOn(slot, m.URI):
			w.publishAgain(slot, m)
		default:
			w.onPublish(slot, m)
		}
	case wamp.Call:
		if (w.isAgain || !w.furtherCall(slot, m)) && w.sequential(slot, m) {
			w.onCall(slot, m)
		}
	case wamp.Yield:
		w.onYield(slot, m)
	case wamp.Error:
		w.onInvocationError(slot, m)
	case wamp.Cancel:
		w.onCancel(slot, m)
	case wamp.Subscribe:
		if w.sequential(slot, m) {
			w.onSubscribe(slot, m)
		}
	case wamp.Unsubscribe:
		if w.sequential(slot, m) {
			w.onUnsubscribe(slot, m)
		}
	case wamp.Register:
		if w.sequential(slot, m) {
			w.onRegister(slot, m)
		}
	case wamp.Unregister:
		if w.sequential(slot, m) {
			w.onUnregister(slot, m)
		}
	case wamp.Goodbye:
		w.onGoodbye(slot)
	case wamp.Abort:
		w.because(End{Cause: EndGaveUp, Reason: string(m.URI)})
		w.terminate(slot, stateClosing)
		w.emit(Effect{Kind: FxClose, Conn: w.receivers[slot].conn})
	default:
		w.violate(slot, m.Type.String()+" is not expected in an open session")
	}
}

// sequential checks a request id (IDS-06). Strict realms want the last one plus one, 1 after 2^53; others any
// that is legal.
func (w *Worker) sequential(slot uint32, m *codec.Message) bool {
	if m.Request == 0 || m.Request > wamp.MaxID {
		w.violate(slot, "request id out of range")
		return false
	}
	s := &w.sessions[slot]
	if s.realm.Strict && !w.isAgain {
		if m.Request != s.lastRequest%wamp.MaxID+1 {
			w.violate(slot, "request ids must increase by 1 with each request")
			return false
		}
		s.lastRequest = m.Request
	}
	return true
}

// fail answers a request with ERROR. Without a text it is the one that stands for the URI.
func (w *Worker) fail(slot uint32, typ wamp.MessageType, request uint64, uri, text string) {
	if w.sessions[slot].state != stateOpen {
		return
	}
	if text == "" {
		text = reasons[uri].text
	}
	at := len(w.arena)
	w.arena = codec.AppendErrorText(w.arena, w.receivers[slot].serializer, typ, request, uri, text)
	w.send(slot, at, true)
}
