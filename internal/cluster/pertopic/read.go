package pertopic

import (
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/roll"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// A read has two rounds: it first queries the nodes on the roll that are not replicas of the topic,
// and then the replicas. A node deletes an event only after the replicas have confirmed it, so the
// second round finds any event that moved during the first. That fails only if a node has chosen
// other replicas than the reading node. Each response therefore reports how long ago the node may
// last have moved the topic to other replicas (fetch.go), and the read restarts if that happened
// after it began. For reads, the replicas are the home nodes (placement.go).

const (
	// A read whose result may be inconsistent restarts after readRestartDelay. It gives up once
	// maxReadRestartTime has passed and it has made minReadAttempts attempts.
	readRestartDelay   = int64(20 * time.Millisecond)
	maxReadRestartTime = int64(2 * time.Second)
	minReadAttempts    = 3
	// A restart of a distant node can interrupt more attempts. While no node is absent, a read
	// therefore also restarts if it expects to finish within extraReadTime after that, which leaves
	// a margin before its call times out.
	extraReadTime = int64(2500 * time.Millisecond)
)

// Result is the history of a topic. Readers share its slices, so they must not modify them.
type Result struct {
	Records    []wire.HistoryRecord   // the topic's events, oldest first
	Truncation wire.HistoryTruncation // describes the events that the history no longer has
	// Refused is true if too many reads are waiting.
	Refused bool
	// Available is true if at least one replica of the topic has responded.
	Available bool
	// Complete is false if nodes that have not responded may have further events. AbsentNodes then
	// names the nodes that are known to be missing.
	Complete    bool
	AbsentNodes []string
	// WallMillis is Host.WallMillis at the end of the read.
	WallMillis int64

	noCapacityToClear bool     // a replica has reported that it has no memory for another cleared topic
	otherHolders      []string // the peers that have returned events, although they are not replicas
}

// readHost is the part of Host that a topicReader uses.
type readHost interface {
	peer.Caller
	WallMillis() int64
	NoSeedHasResponded() bool
}

// readTopics is the part of Histories that a topicReader uses.
type readTopics interface {
	currentPolicy() *route.Policy
	dropSummaryOf(Key, *Topic) *dropSummary
	fetchStatusFor(k Key, readersReplicas uint64) fetchResponseStatus
}

// topicReader runs the reads of this node's clients. It never changes the store.
type topicReader struct {
	host   readHost
	topics readTopics
	nodes  *nodeSet
	clock  *orderingClock
	store  *Store
	roll   *roll.Roll

	queue        readQueue
	skippedPeers []string // the late peers for which reads do not wait
}

type historyRead struct {
	key          Key
	chargedTo    reserve.Owner // the realm and user that are charged for the read's place in the queue
	callbacks    []func(Result)
	result       Result
	mergedEvents eventLog
	// doubtedTrim is the Bounds.lastTrimmed that the events of an earlier attempt did not explain,
	// if there was one.
	doubtedTrim logPosition

	awaitsLatePeers bool
	attemptCount    int
	deadline        int64 // the time after which the read is no longer restarted
	restartAt       int64
	readAttempt
}

// readAttempt is one pass of a read over the nodes.
type readAttempt struct {
	startedAt            int64
	nodeSummary          *roll.NodeSummary
	replicas             [replicaCount]*replica
	firstBatch           fetchedBatch
	needsMultipleBatches bool // the read counts against maxMultiBatchReads
	hasSkippedPeer       bool // a late peer was not queried
	hasFailed            bool // a node has not responded
	eventsMayHaveMoved   bool // events may have moved to a node that had already responded, or was not queried
}

// Read collects the history of a topic, including every event that has reached Record on a node
// that responds and is not skipped (see SetSkippedByReads). user is the caller's authid, or "" if
// the caller is anonymous.
func (h *Histories) Read(k Key, user string, done func(Result)) {
	h.reader.read(k, user, false, done)
}

// SetSkippedByReads sets whether reads go on without a peer, which makes them incomplete.
func (h *Histories) SetSkippedByReads(name string, isSkipped bool) {
	tr := &h.reader
	tr.skippedPeers = slices.DeleteFunc(tr.skippedPeers, func(other string) bool { return other == name })
	if isSkipped {
		tr.skippedPeers = append(tr.skippedPeers, name)
	}
}

func (tr *topicReader) read(k Key, user string, awaitsLatePeers bool, done func(Result)) {
	owner := reserve.Owner{Realm: k.Realm, User: user, RealmFromTemplate: tr.topics.currentPolicy().Templated(k.Realm)}
	r := tr.queue.joinOrQueue(k, owner)
	if r == nil {
		done(Result{Refused: true})
		return
	}

	r.awaitsLatePeers = r.awaitsLatePeers || awaitsLatePeers
	r.callbacks = append(r.callbacks, done)
}

// wakeAt returns when startReads is due, or 0. Reads are delayed while a node is about to become
// reachable, because their results would be incomplete without that node.
func (tr *topicReader) wakeAt() int64 {
	at := tr.queue.nextStartAt(max(tr.host.Now(), 1))
	// If another node is unreachable, the result will be incomplete anyway, so the read does not
	// wait.
	if at != 0 && tr.roll.NodeSummary().AwaitsJoiningNode && tr.roll.NodeSummary().HasAllEvents(false) {
		return 0
	}
	return at
}

func (tr *topicReader) startReads(now int64) {
	for n := 0; n < maxReadsInFlight && machine.IsDue(tr.wakeAt(), max(now, 1)); n++ {
		r := tr.queue.startNextRead(now)
		if r.attemptCount == 0 {
			r.deadline = now + maxReadRestartTime
		}

		r.attemptCount++
		r.readAttempt = readAttempt{
			startedAt:   now,
			nodeSummary: tr.roll.NodeSummary(),
			replicas:    tr.nodes.homeNodesOf(r.key),
		}
		tr.collectEvents(r, false, func() { tr.collectEvents(r, true, func() { tr.finishRead(r) }) })
	}
}

// collectEvents merges the events of the replicas, or of all other nodes, into the read.
func (tr *topicReader) collectEvents(r *historyRead, fromReplicas bool, done func()) {
	// The local copy is merged in both rounds, because events can move to or from this node between
	// them.
	if t := tr.store.Get(r.key); t != nil {
		tr.logEditorOf(r).mergeCopy(tr.topics.dropSummaryOf(r.key, t), t.records)
	} else if m := tr.topics.dropSummaryOf(r.key, nil); m != nil {
		tr.logEditorOf(r).merge(m, nil)
	}

	if fromReplicas && slices.Contains(r.replicas[:], tr.nodes.local) {
		r.result.Available = true
		tr.applyFetchStatus(r, tr.topics.fetchStatusFor(r.key, hashReplicas(r.replicas)), true)
	}

	// A node without a copy would get the same events from both replicas. If the first round takes
	// a round trip anyway, it therefore includes one replica. In the second round, the read's
	// digest usually equals those of both replicas, which then send no events.
	hasOtherHolders := len(r.nodeSummary.Holders) > replicaCount
	readsAhead := !fromReplicas && hasOtherHolders && !slices.Contains(r.replicas[:], tr.nodes.local)

	var first []byte
	join := machine.NewCompletionGroup(done)
	for _, holder := range r.nodeSummary.Holders {
		rank := slices.IndexFunc(r.replicas[:], func(k *replica) bool { return k != nil && k.Name == holder })
		isReplica := rank >= 0
		isReadAhead := readsAhead && rank == 0
		if isReplica != fromReplicas && !isReadAhead {
			continue
		}
		if !r.awaitsLatePeers && slices.Contains(tr.skippedPeers, holder) {
			r.hasSkippedPeer = true
			continue
		}

		join.Add()
		f := &peerFetch{reader: tr, read: r, peerName: holder, fromReplica: isReplica, completion: join}
		if first == nil {
			first = f.encodeRequest(r.mergedEvents.digest())
		}
		f.sendRequest(first)
	}
	join.Done()
}

// applyFetchStatus applies the status in a node's response to the read.
func (tr *topicReader) applyFetchStatus(r *historyRead, s fetchResponseStatus, isReplica bool) {
	// Comparing two durations needs no common clock. The response's time in transit can only cause
	// a needless restart.
	if s.nanosSinceTopicMoved <= tr.host.Now()-r.startedAt {
		r.eventsMayHaveMoved = true
	}
	if isReplica && s.noCapacityToClear {
		r.result.noCapacityToClear = true
	}
}

// logEditorOf returns the editor of a read's log.
func (tr *topicReader) logEditorOf(r *historyRead) logEditor {
	limits, _ := tr.topics.currentPolicy().TopicHistories(r.key.Realm).Limits(r.key.Topic)
	return logEditor{
		eventLog:   &r.mergedEvents,
		limits:     limits,
		isPartial:  true,
		isRead:     true,
		wallMillis: tr.host.WallMillis(),
		clockLead:  tr.clock.leadMicros(),
	}
}

func (tr *topicReader) finishRead(r *historyRead) {
	tr.queue.inFlightCount--
	wasFetchedInBatches := r.needsMultipleBatches
	tr.queue.endFetches(r)

	now := tr.host.Now()
	if r.hasSkippedPeer && !r.result.Available { // a late replica is better than none
		r.awaitsLatePeers = true
		tr.queue.scheduleRestart(r, now+readRestartDelay)
		return
	}

	census := tr.roll.NodeSummary()
	// An empty roll proves nothing on a node that has reached none of its seeds: a whole cluster
	// may be running there.
	canBeComplete := census.HasAllEvents(tr.topics.currentPolicy().Durable(r.key.Realm)) &&
		(tr.roll.KnowsOtherNodes() || !tr.host.NoSeedHasResponded())
	canBeComplete = canBeComplete && !r.hasSkippedPeer

	// A node that has come or gone during the attempt may have taken events from one that had not
	// responded yet.
	consistent := census.HasSameNodesSince(r.nodeSummary) && !census.AwaitsJoiningNode && !r.eventsMayHaveMoved

	// A node that has not responded although it counts as reachable may just have left.
	worthRepeating := (!consistent && (canBeComplete || !r.result.Available)) ||
		(r.hasFailed && canBeComplete && now < r.deadline)
	mayComplete := canBeComplete && now+(now-r.startedAt) < r.deadline+extraReadTime
	if worthRepeating && (now < r.deadline || r.attemptCount < minReadAttempts || mayComplete) {
		tr.queue.scheduleRestart(r, now+readRestartDelay)
		return
	}

	if !r.selectEvents(tr.logEditorOf(r), wasFetchedInBatches) {
		tr.queue.scheduleRestart(r, now+readRestartDelay)
		return
	}

	r.result.WallMillis = tr.host.WallMillis()
	r.result.Complete = canBeComplete && consistent && !r.hasFailed
	if !r.result.Complete {
		r.result.AbsentNodes = census.AbsentNodes
	}

	for _, done := range r.callbacks {
		done(r.result)
	}
}

// selectEvents sets the events of the result from the read's log, which e edits. It returns false
// if the read has to query the nodes once more. A node may have trimmed its log because of events
// that were published during the read, and that only a second attempt collects.
func (r *historyRead) selectEvents(e logEditor, wasFetchedInBatches bool) bool {
	trimmed := e.bounds().lastTrimmed
	isUnexplained := e.mayLackTrimmedEvents(trimmed)
	if isUnexplained && r.doubtedTrim == (logPosition{}) {
		r.doubtedTrim = trimmed
		return false
	}

	// A busy topic is trimmed again during every attempt. So only the trim of the first attempt has
	// to be explained now.
	lacksEvents := isUnexplained && e.mayLackTrimmedEvents(r.doubtedTrim)
	// Events that were trimmed between two batches leave a gap.
	if isUnexplained && !lacksEvents && wasFetchedInBatches {
		e.removeIf(func(x wire.HistoryRecord) bool { return x.Stamp < trimmed.timestamp })
	}

	e.reduceToWindow()
	r.result.Records = e.records
	r.result.Truncation = e.bounds().truncation()
	r.result.Truncation.LastDropped = e.dropSummary.lastDroppedKeys()
	if lacksEvents {
		r.result.Truncation.EvictedUpToStamp = max(r.result.Truncation.EvictedUpToStamp, trimmed.timestamp)
	}
	return true
}
