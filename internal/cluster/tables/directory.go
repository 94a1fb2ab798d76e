package tables

import (
	"slices"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/recent"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// Directory holds the sessions of the whole cluster, as far as the nodes replicate them, and queues
// the meta events for this node's subscribers (metaevents_queue.go). Like Tables, it belongs to the
// cluster loop and is a state machine that appends its effects to the caller's slice.
//
// A session is visible, in queries and meta events, from when its element is applied until it
// leaves or its node is permanently lost. The sessions of an unreachable node stay, because the
// node may only be partitioned. When the node returns, the directory publishes events for the
// sessions that left or joined meanwhile. Leave events come first, unless there are too many for
// one batch (directory_sweep.go). For each session, a subscriber sees join and leave events
// alternate.
type Directory struct {
	realms           *route.Realms
	localOnly        bool
	resumeGraceNanos int64

	sessionsByRealm []realmSessions // the sessions of each realm, by realm index
	sessionsByNode  [topics.MaxNodes]nodeSessions
	// the session of each change that is not in this node's set yet, by the change's token
	sessionByProposalID map[uint64]sessionKey
	lastProposalID      uint64
	sessionIDCollisions uint64
	sessionSweep        sessionSweep

	stepLimit           int                           // see DirectoryConfig
	onRetainedTestament func(RetainedTestament, bool) // see DirectoryConfig

	unusableElementCount uint64
	metaEventQueue       metaEventQueue
	// the encoded testaments of lost nodes that must be stored as retained events
	testamentsToRetain []string
	// the testaments of lost nodes that some survivor must publish
	orphanedTestaments []HandoffItem
	// the number of stored testaments with the retain option, by session and topic
	retainTestamentCounts map[sessionTopic]int
	replacedSessions      recent.Map[uint64, bool] // see MarkReplaced
	handoffTestaments     []*inheritedTestaments   // the testaments received as handoff state, sorted by node name
	metaEvents            *metaEvents              // derives subscription and registration events; may be nil
	realmTimers           realmTimers
}

// DirectoryConfig configures a Directory.
type DirectoryConfig struct {
	Realms             *route.Realms
	DisableReplication bool // if true, this node does not replicate its sessions (the setting "directory: query")
	// ResumeGrace is how long a user without a session still counts as online.
	ResumeGrace time.Duration
	StepLimit   int // unless 0, replaces maxSweepBatch
	// OnRetainedTestament, if set, is called when a retained testament of any node is added or
	// removed. It must not call the Directory.
	OnRetainedTestament func(t RetainedTestament, isPending bool)
}

// realmSessions holds the directory's sessions of one realm.
type realmSessions struct {
	byID              sessionRecords
	clientDetailsByID map[uint64]clientDetails // additional details of the sessions that have any
	sessionsByRole    map[string]roleSessions
	freeRoleNumbers   []uint32    // role numbers that can be reused
	visibleSessions   sessionList // the sessions that appear in queries and meta events
	// the realm's online users; nil while users are not counted and none is in a grace period
	users *onlineUsers

	revokedSessionIDs map[uint64]bool // the revoked sessions, which no longer make their users count as online

	suppressLeaveEventsUntil int64 // when the suppression of leave events ends; 0: none are suppressed
}

// sessionRecord is the directory's entry for one session.
type sessionRecord struct {
	element              string
	node                 route.NodeSlot // 0 for a local session
	state                sessionRecordState
	syncRound            uint8  // the node's nodeSessions.syncRound when it last sent this session
	suppressLeaveEvent   bool   // no on_leave event is published when the session ends
	visibleSessionsIndex uint32 // the session's index in realmSessions.visibleSessions, if it is visible
}

// roleSessions counts the visible sessions of one authrole.
type roleSessions struct {
	count      int
	roleNumber uint32 // the number that stands for the role in the session list
}

// sessionRecordState is the replication state of a local session. Remote sessions are always in the
// state sessionJoined.
type sessionRecordState uint8

const (
	sessionJoined sessionRecordState = iota // the session is visible, and its element is in the local set
	// the session is not visible, because its element is not in the local set yet
	sessionJoining
	leftWhileJoining    // like sessionJoining, but the session has already ended
	sessionLeaving      // the session has ended, but its element is still in the local set
	sessionUnreplicated // the session is visible on this node only
)

type sessionKey struct {
	realmIndex int
	session    uint64
}

// nodeSessions tracks one node's sessions. It counts sync rounds: a new round begins when the node
// sends its whole set again or is permanently lost. A session that is not received again in the new
// round has ended.
type nodeSessions struct {
	visibleSessionCount   int // the number of the node's visible sessions
	sessionsInCurrentSync int // the number of visible sessions that the node has sent in the current sync round
	isSyncing             bool
	syncRound             uint8
	// the new sessions of this sync round, which become visible when it completes
	joinsDeferredUntilSynced []sessionJoin
	testaments               testamentsByID
	incarnation              Incarnation
}

type sessionJoin struct {
	key     sessionKey
	element string
}

// directoryProposalBit is set in the tokens that identify the Directory's proposed changes, to
// distinguish them from all other tokens.
const directoryProposalBit = 1 << 63

// IsDirectoryProposal reports whether an applied or refused change belongs to the Directory rather
// than to Tables.
func IsDirectoryProposal(token uint64) bool { return token&directoryProposalBit != 0 }

// NewDirectory returns an empty directory.
func NewDirectory(c DirectoryConfig) *Directory {
	d := &Directory{
		realms:                c.Realms,
		localOnly:             c.DisableReplication,
		resumeGraceNanos:      int64(c.ResumeGrace),
		sessionByProposalID:   map[uint64]sessionKey{},
		onRetainedTestament:   c.OnRetainedTestament,
		retainTestamentCounts: map[sessionTopic]int{},
	}
	d.stepLimit = c.StepLimit
	d.addNewRealms()
	return d
}

// openRealm returns the realm with that name, and opens it if necessary; see route.Realms.Open.
func (d *Directory) openRealm(name string) *route.Realm {
	r := d.realms.Open(name)
	if r != nil && r.Index >= len(d.sessionsByRealm) {
		d.addNewRealms()
	}
	return r
}

// addNewRealms allocates the state of the realms that were opened since the last call.
func (d *Directory) addNewRealms() {
	for range d.realms.All()[len(d.sessionsByRealm):] {
		d.sessionsByRealm = append(d.sessionsByRealm, newRealmSessions())
	}
}

func newRealmSessions() realmSessions {
	return realmSessions{clientDetailsByID: map[uint64]clientDetails{}, sessionsByRole: map[string]roleSessions{}}
}

// Clashes returns the number of sessions that were ignored because another session had the same id.
// Session ids are random, so the number should be 0.
func (d *Directory) Clashes() uint64 { return d.sessionIDCollisions }

// Unknown returns the number of elements from other nodes that the directory could not use, for
// example because they were malformed or belong to a realm that this node does not serve.
func (d *Directory) Unknown() uint64 { return d.unusableElementCount }

// Propose handles a change of a local session: OpSessionOpen, OpSessionRevoked, OpSessionClose,
// OpTestamentAdd or OpTestamentRemove.
func (d *Directory) Propose(op *route.Op, out []Effect) []Effect {
	r := d.openRealm(op.Realm)
	if r == nil {
		return out
	}

	if op.Kind == route.OpTestamentAdd || op.Kind == route.OpTestamentRemove {
		return d.proposeTestament(op, out)
	}
	if op.Kind == route.OpSessionRevoked {
		return d.proposeSessionRevoked(r, op.Session, out)
	}
	if op.Kind == route.OpSessionClose {
		r.Unpin()
	}

	k := sessionKey{r.Index, op.Session}
	x, known := d.sessionsByRealm[r.Index].byID.lookup(op.Session)
	if op.More != "" && !known {
		out = d.addLocalDetails(k, op.More, out)
	}

	switch {
	case op.Kind == route.OpSessionOpen && known:
		d.sessionIDCollisions++
	case op.Kind == route.OpSessionOpen && d.localOnly:
		d.joinSession(k, sessionRecord{element: op.Element, state: sessionUnreplicated})
	case op.Kind == route.OpSessionOpen:
		d.sessionsByRealm[r.Index].byID.put(op.Session, sessionRecord{element: op.Element, state: sessionJoining})
		out = d.proposeSessionChange(k, true, op.Element, out)
	case !known || x.node != 0:
		return out
	case x.state == sessionJoined:
		out = d.setSessionState(k, x, sessionLeaving, out)
	case x.state == sessionJoining:
		out = d.setSessionState(k, x, leftWhileJoining, out)
	case x.state == sessionUnreplicated:
		d.removeSession(k, x)
	}
	return out
}

// setSessionState changes the replication state of a local session. If the new state means that the
// session has ended, it also proposes the removal of the session's elements.
func (d *Directory) setSessionState(k sessionKey, x sessionRecord, s sessionRecordState, out []Effect) []Effect {
	l := &d.sessionsByRealm[k.realmIndex]
	// Read the record again, because the caller's copy x may predate the session's join.
	current := l.byID.get(k.session)
	current.state = s
	l.byID.put(k.session, current)

	if s == sessionLeaving {
		out = d.proposeSessionChange(k, false, x.element, out)
		return d.removeLocalDetails(k, out)
	}
	return out
}

func (d *Directory) proposeSessionChange(k sessionKey, add bool, element string, out []Effect) []Effect {
	d.lastProposalID++
	d.sessionByProposalID[d.lastProposalID] = k
	return append(out, Effect{
		Kind:  TxPropose,
		Token: d.lastProposalID | directoryProposalBit,
		Op:    SetChange{Add: add, Element: element},
	})
}

// Applied completes a change of a local session, once the change is in this node's set. The token
// is that of the change's TxPropose effect.
func (d *Directory) Applied(token uint64, out []Effect) []Effect {
	return d.completeSessionChange(token, sessionJoined, out)
}

// Refused completes a change of a local session that could not be made in this node's set. A new
// session becomes visible anyway, but only on this node.
func (d *Directory) Refused(token uint64, out []Effect) []Effect {
	return d.completeSessionChange(token, sessionUnreplicated, out)
}

func (d *Directory) completeSessionChange(token uint64, state sessionRecordState, out []Effect) []Effect {
	token &^= directoryProposalBit
	k, ok := d.sessionByProposalID[token]
	if !ok {
		return out
	}
	delete(d.sessionByProposalID, token)

	x := d.sessionsByRealm[k.realmIndex].byID.get(k.session)
	previous := x.state
	if previous == sessionLeaving {
		d.removeSession(k, x)
		return out
	}

	x.state = state
	d.joinSession(k, x)

	switch {
	case previous == leftWhileJoining && state == sessionUnreplicated:
		d.removeSession(k, x)
	case previous == leftWhileJoining:
		out = d.setSessionState(k, x, sessionLeaving, out)
	}
	return out
}

// joinSession makes a session visible and queues its join event.
func (d *Directory) joinSession(k sessionKey, x sessionRecord) {
	l := &d.sessionsByRealm[k.realmIndex]
	d.updateUserPresence(k, x.element, userJoins)

	x.visibleSessionsIndex = l.addVisibleSession(k.session, roleOf(x.element))
	l.byID.put(k.session, x)
	d.sessionsByNode[x.node].visibleSessionCount++
	d.sessionsByNode[x.node].sessionsInCurrentSync++
	d.queueSessionEvent(k.realmIndex, topicJoin, x.element, l.clientDetailsByID[k.session].msgpackDict)
}

// removeSession removes a visible session and queues its leave event.
func (d *Directory) removeSession(k sessionKey, x sessionRecord) {
	l := &d.sessionsByRealm[k.realmIndex]
	if !l.revokedSessionIDs[k.session] {
		d.updateUserPresence(k, x.element, userLeaves)
	}
	delete(l.revokedSessionIDs, k.session)

	at := l.byID.get(k.session).visibleSessionsIndex
	l.byID.delete(k.session)

	n := &d.sessionsByNode[x.node]
	n.visibleSessionCount--
	if x.syncRound == n.syncRound {
		n.sessionsInCurrentSync--
	}
	l.removeVisibleSession(at, roleOf(x.element))

	d.metaEvents.sessionEnded(k.realmIndex, k.session)
	if !x.suppressLeaveEvent {
		d.queueSessionEvent(k.realmIndex, topicLeave, x.element, "")
	}
	delete(l.clientDetailsByID, k.session)
}

// addVisibleSession adds a session to the list of visible sessions and to its role's count, and
// returns its index in the list.
func (s *realmSessions) addVisibleSession(id uint64, role string) (at uint32) {
	r, known := s.sessionsByRole[role]
	if !known {
		r.roleNumber = uint32(len(s.sessionsByRole))
		if n := len(s.freeRoleNumbers); n > 0 {
			r.roleNumber = s.freeRoleNumbers[n-1]
			s.freeRoleNumbers = s.freeRoleNumbers[:n-1]
		}
	}

	r.count++
	s.sessionsByRole[role] = r
	return s.visibleSessions.add(id, r.roleNumber)
}

// removeVisibleSession removes the session at the given index from the list of visible sessions.
// The list's last session moves into the gap, so its stored index is updated.
func (s *realmSessions) removeVisibleSession(at uint32, role string) {
	r := s.sessionsByRole[role]
	r.count--
	if r.count > 0 {
		s.sessionsByRole[role] = r
	} else {
		delete(s.sessionsByRole, role)
		s.freeRoleNumbers = append(s.freeRoleNumbers, r.roleNumber)
	}

	moved := s.visibleSessions.remove(at)
	if x, exists := s.byID.lookup(moved); exists {
		x.visibleSessionsIndex = at
		s.byID.put(moved, x)
	}
}

func roleOf(element string) string {
	e, _ := wire.ParseElement(element)
	return e.AuthRole
}

// RemoteAdd adds a peer's element of kind wire.Session, wire.ClientInfo or wire.Testament. The
// directory stores the element string without copying it, until the element is removed.
func (d *Directory) RemoteAdd(node route.NodeSlot, element string) error {
	e, err := wire.ParseElement(element)
	if err != nil {
		d.unusableElementCount++
		return err
	}

	r := d.openRealm(e.Realm)
	isDirectoryElement := e.Kind == wire.Session || e.Kind == wire.Testament || e.Kind == wire.ClientInfo
	if r == nil || !isDirectoryElement || node == 0 {
		d.unusableElementCount++
		return nil
	}
	if !r.Served() {
		d.unusableElementCount++
	}

	switch e.Kind {
	case wire.Testament:
		return d.addTestament(node, element, &e)
	case wire.ClientInfo:
		d.addRemoteDetails(node, r.Index, &e)
		return nil
	}

	n := &d.sessionsByNode[node]
	k := sessionKey{r.Index, e.Session}
	x, known := d.sessionsByRealm[r.Index].byID.lookup(e.Session)
	switch {
	case known && x.node != node:
		d.sessionIDCollisions++
	case known && x.element == element:
		if x.syncRound != n.syncRound {
			n.sessionsInCurrentSync++
		}
		x.syncRound = n.syncRound
		d.sessionsByRealm[r.Index].byID.put(e.Session, x)
	case known: // a different session of the same node has reused the id
		d.removeSession(k, x)
		d.joinSession(k, sessionRecord{element: element, node: node, syncRound: n.syncRound})
	case n.isSyncing && len(n.joinsDeferredUntilSynced) < maxDeferredJoins:
		n.joinsDeferredUntilSynced = append(n.joinsDeferredUntilSynced, sessionJoin{k, element})
	default:
		d.joinSession(k, sessionRecord{element: element, node: node, syncRound: n.syncRound})
	}
	return nil
}

// RemoteRemove undoes RemoteAdd.
func (d *Directory) RemoteRemove(node route.NodeSlot, element string) {
	e, err := wire.ParseElement(element)
	r := d.openRealm(e.Realm)
	if err == nil && e.Kind == wire.Testament {
		d.removeTestament(node, element, &e)
		return
	}
	if err == nil && e.Kind == wire.ClientInfo && r != nil {
		d.removeRemoteDetails(node, r.Index, &e)
	}

	if err != nil || r == nil || e.Kind != wire.Session {
		return
	}

	x, known := d.sessionsByRealm[r.Index].byID.lookup(e.Session)
	if known && x.node == node && node != 0 && x.element == element {
		d.removeSession(sessionKey{r.Index, e.Session}, x)
		return
	}

	n := &d.sessionsByNode[node]
	n.joinsDeferredUntilSynced = slices.DeleteFunc(n.joinsDeferredUntilSynced, func(j sessionJoin) bool {
		return j.element == element
	})
}

// Show starts a sync round, in which a node's whole set is received again. The caller must then add
// all of the node's elements, and call Directory.Reached.
func (d *Directory) Show(node route.NodeSlot) {
	n := &d.sessionsByNode[node]
	n.isSyncing = true
	n.beginSyncRound()

	// Stop removing the node's outdated sessions, because the sync may show that some still exist.
	d.sessionSweep.nodesToSweep.Remove(uint8(node))
	d.metaEvents.beginSync(node)
}

// Reached completes the sync round that Show started, once the node's whole set has been added
// again. It ends the node's sessions that were missing from the set, and then makes the new ones
// visible.
func (d *Directory) Reached(node route.NodeSlot) {
	n := &d.sessionsByNode[node]
	if !n.isSyncing {
		return
	}

	n.isSyncing = false
	d.forgetOutdatedTestaments(node)
	d.metaEvents.reportRemovalsAfterSync(node)
	d.endOutdatedSessions(node)

	joins := n.joinsDeferredUntilSynced
	n.joinsDeferredUntilSynced = nil
	for _, j := range joins {
		if _, known := d.sessionsByRealm[j.key.realmIndex].byID.lookup(j.key.session); known {
			d.sessionIDCollisions++
			continue
		}
		d.joinSession(j.key, sessionRecord{element: j.element, node: node, syncRound: n.syncRound})
	}

	d.metaEvents.reportAddedCallees(node)
	d.resolveInheritedTestaments(n.incarnation, n.testaments)
}

// Gone ends the sessions of a node that is permanently lost, and publishes their testaments.
func (d *Directory) Gone(node route.NodeSlot) {
	if node == 0 {
		return
	}

	d.sessionsByNode[node].isSyncing = false
	d.sessionsByNode[node].beginSyncRound()

	d.publishTestaments(node)
	d.metaEvents.nodeGone(node)
	d.endOutdatedSessions(node)
	d.forgetClientDetails(node)
}

// isVisible reports whether the session appears in queries and meta events.
func (r *sessionRecord) isVisible() bool {
	return r.state != sessionJoining && r.state != leftWhileJoining
}

// Len returns the number of visible sessions in all served realms.
func (d *Directory) Len() (n int) {
	for i := range d.sessionsByRealm {
		if d.realms.At(i).Served() {
			n += d.sessionsByRealm[i].visibleSessions.length
		}
	}
	return n
}

// Of returns the number of a node's visible sessions.
func (d *Directory) Of(node route.NodeSlot) int { return d.sessionsByNode[node].visibleSessionCount }

// Who returns the identity and the node of a session. ok is false if the session is unknown or not
// visible yet.
func (d *Directory) Who(realm string, session uint64) (principal auth.Principal, node route.NodeSlot, ok bool) {
	r := d.openRealm(realm)
	if r == nil {
		return principal, 0, false
	}
	x, known := d.sessionsByRealm[r.Index].byID.lookup(session)
	if !known || !x.isVisible() {
		return principal, 0, false
	}
	e, _ := wire.ParseElement(x.element)
	return e.Principal, x.node, true
}
