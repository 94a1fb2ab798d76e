package session

import (
	"math"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// State is the state of a connection's session (basic/sessions.md).
type State uint8

const (
	stateFree            State = iota
	StateOpening               // the connection is open, and the login has not finished
	StateOpen                  // WELCOME was sent
	StateAwaitingGoodbye       // the router's GOODBYE was sent; only GOODBYE or ABORT is processed
	StateClosing               // no messages are processed; InClosed will follow
	StateInternal              // the router's own session for auth callouts, without a connection
)

// Receiver holds the 16 bytes of a session that event delivery reads. They are stored separately,
// so that a fan-out touches little memory.
type Receiver struct {
	Conn                Conn
	MaxMessageBytes     uint32
	Serializer          wamp.Serializer
	Flags               uint8
	DrainWithoutGoodbye bool            // a drain closes the connection without GOODBYE or ABORT
	AuthMethod          auth.MethodCode // how the client logged in; it uses a byte that would otherwise be padding
}

// Flags of a receiver. A session with any flag set takes the slow path of delivery.
const (
	OutboxCongestedFlag uint8 = 1 << iota // the session's outbox is more than half full
	// the session's senders have been paused for the maximum time, and the session's outbox has not
	// drained since
	SlowReceiverFlag
	nearlyFullFlag         // the outbox is more than three quarters full
	UsesNewestFlag         // the session has a subscription with x_newest
	ResumableFlag          // the session has subscribed to its position, and can resume
	sessionQuarantinedFlag // the first stage of a quarantine
	grantsQuarantinedFlag  // its second stage

	QuarantineFlags = sessionQuarantinedFlag | grantsQuarantinedFlag
)

// Session holds the state of a session, except for the fields in the receiver struct. The session's
// subscriptions are in Broker.subscribers, its calls in Dealer.outgoingCalls and its
// invocations in Dealer.openInvocations.
type Session struct {
	ID       uint64 // the session id, or 0 before WELCOME
	Realm    *route.Realm
	AuthID   string
	AuthRole string     // the role's name, whose memory all sessions of the role share
	Role     *RoleQuota // the role's rules and limits

	LastRequestID         uint64 // the latest request id, tracked only in strict realms
	LastProgressiveCallID uint64 // the highest request id of a progressive call
	ProgressiveCallBytes  uint32 // the bytes stored for the session's progressive calls
	WAMPRoles             wamp.Roles
	// the index of the session's first entry in Dealer.registrations; 0 if it has none
	FirstRegistrationIndex uint32
	RegistrationCount      uint32 // the number of the session's registrations
	OpenedAtSeconds        uint32 // when the session was opened, in seconds of the worker's clock

	PauseCount       uint16 // the number of active pauses; the connection is read only if it is 0
	remotePauseCount uint16 // how many of the active pauses other workers have requested
	State            State
	IsPaused         bool // FxPause was emitted, and FxResume has not followed yet
	AuthSource       route.AuthSource

	// the session's messages wait, for example for a callout; see calloutState.suspendedBySlot
	IsSuspended bool
	IsThrottled bool // the session is paused for exceeding its rate limit
	// the session got a large result of a meta procedure, and its outbox has not drained since
	HasUnreadLargeResult     bool
	WantsLargeMessageNotice  bool // the session has subscribed to kleeblatt.session.on_large
	throttledSinceBucketFull bool // the session has been throttled since its token bucket was last full
	hasSignOfLifeTimer       bool // a SignOfLifeTimer is pending

	ReadPace   ReadPace
	PaceFlags  PaceFlags
	OrderFlags OrderFlags

	topicRunHash  uint32 // the hash of the topic to which the session has last published
	TopicRunBytes uint64 // what it has published there without another topic or a response in between

	OutputLastReadAt   int64 // when the client last read some of its queued output; 0 means never
	rateBucketFullAt   int64 // when the token bucket of the session's rate limit is full again
	changeBucketFullAt int64 // like rateBucketFullAt, for the weight of the session's table changes
}

// User is the identity by which the decisions of authorizers are discarded.
type User struct{ Realm, AuthID, Role string }

func (s *Session) User() User { return User{s.Realm.Name, s.AuthID, s.AuthRole} }

func AuthSourceOf(p *auth.Principal) route.AuthSource {
	switch {
	case p.AuthID == auth.RelayAuthID:
		return route.AuthRelay
	case p.AuthProvider == auth.ProviderToken:
		return route.AuthToken
	case p.AuthProvider != auth.ProviderStatic:
		return route.AuthDynamic
	case p.AuthMethod != auth.MethodAnonymous:
		return route.AuthStatic
	}
	return route.AuthAnonymous
}

// AllocateSessionSlot allocates a slot for a new connection.
func (c *Core) AllocateSessionSlot(conn Conn, s wamp.Serializer, maxMessage int) uint32 {
	slot := c.Sessions.AllocateSlot()
	if maxMessage <= 0 || maxMessage > math.MaxInt32 {
		maxMessage = math.MaxInt32
	}

	c.Sessions.Receivers[slot] = Receiver{
		Conn:                conn,
		MaxMessageBytes:     uint32(maxMessage),
		Serializer:          s,
		DrainWithoutGoodbye: c.Config.DrainClose != DrainCloseNone,
	}
	c.Sessions.BySlot[slot] = Session{State: StateOpening}
	c.Sessions.ByConn.Add(slot)
	c.TrafficMeter.ForgetSession(slot)
	return slot
}

// SessionByID returns the slot of an open session of this worker.
func (c *Core) SessionByID(id uint64) (slot uint32, ok bool) {
	return c.Sessions.slotOfSession(id)
}

// NewSessionID returns an unused session id, drawn uniformly from those that IndexOfSessionOwner
// maps to this worker (IDS-02).
func (c *Core) NewSessionID() uint64 {
	count := uint64(c.Config.Count)
	for {
		id := c.RandomID()
		if id%count != uint64(c.Config.Index) {
			continue
		}
		if _, taken := c.Sessions.ByID.Get(id); !taken {
			return id
		}
	}
}

// RandomID draws an id, uniform over [1, 2^53].
func (c *Core) RandomID() uint64 { return c.Config.Rand()>>11 + 1 }

// PoolOwner returns the realm and user that are charged for the session's use of a worker's pools.
// Until WELCOME, that is only the realm.
func (s *Session) PoolOwner() reserve.Owner {
	o := s.Realm.PoolOwner()
	if s.AuthSource != route.AuthAnonymous {
		o.User = s.AuthID
	}
	return o
}

// LoginOf returns the realm and user that are charged for a session.
func (c *Core) LoginOf(realm *route.Realm, authID string, source route.AuthSource) route.Login {
	anonymous := source == route.AuthAnonymous
	if anonymous {
		authID = ""
	}
	return route.Login{Realm: realm, User: route.NewUserKey(c.Config.Key, realm.Name, authID), Anonymous: anonymous}
}

// IdentityScope returns the identity to which a session's positions and sequences are bound. It
// omits the authid of an anonymous session, which changes with each login.
func (s *Session) IdentityScope(withRole bool) string {
	parts := []string{s.Realm.Name, "", ""}
	if s.AuthSource != route.AuthAnonymous {
		parts[1] = s.AuthID
	}
	if withRole {
		parts[2] = s.AuthRole
	}
	return strings.Join(parts, "\x00")
}
