package route

import (
	"fmt"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// QueryKind identifies a meta procedure. The comments list the fields of Query that each kind uses.
// The values are sent between nodes, so they must not change.
type QueryKind uint8

const (
	QuerySessionCount QueryKind = iota + 1 // uses the role filter in Query.Filtered and Query.Roles
	QuerySessionList                       // uses the role filter in Query.Filtered and Query.Roles
	QuerySession                           // looks up the session in Query.Session
	QueryExplain                           // explains how the URI in Query.URI is routed
	_                                      // the numbers are part of the protocol between nodes

	QueryKillSession  // ends the session in Query.Session, with the Reason and Message fields
	QueryKillAuthID   // ends the sessions whose authid is Query.Name, with the Reason and Message fields
	QueryKillAuthRole // ends the sessions whose authrole is Query.Name, with the Reason and Message fields
	QueryKillAll      // ends all other sessions of the realm, with the Reason and Message fields
	// QuerySuppressLeaveEvents suppresses the leave events of sessions that are about to be killed
	// (SMA-13). Only nodes send it.
	QuerySuppressLeaveEvents

	QueryRegistrations
	QueryRegistrationLookup // finds a registration by the URI and Match fields
	QueryRegistrationMatch  // finds the registration that would receive a call to Query.URI
	QueryRegistration       // describes the registration with Query.ID
	QueryCallees            // lists the callees of the registration with Query.ID
	QueryCalleeCount        // counts the callees of the registration with Query.ID
	QueryRemoveCallee       // removes Query.Session from the registration with Query.ID, and sends it Query.Reason

	QuerySubscriptions
	QuerySubscriptionLookup // finds a subscription by the URI and Match fields
	QuerySubscriptionMatch  // lists the subscriptions that match the topic in Query.URI
	QuerySubscription       // describes the subscription with Query.ID
	QuerySubscribers        // lists the subscribers of the subscription with Query.ID
	QuerySubscriberCount    // counts the subscribers of the subscription with Query.ID
	QueryRemoveSubscriber   // removes Query.Session from the subscription with Query.ID, and sends it Query.Reason
	QueryHistoryEvents      // reads the past events that Query.History selects, of the subscription with Query.ID

	QueryForgetNode  // declares the node in Query.Name permanently lost
	QueryOnlineUsers // lists the users that are online

	QueryRevokeUser  // revokes the user whose authid is in Query.Name
	QueryRevokeToken // revokes the token whose id (jti) is in Query.Name
	// QueryLastEvents reads a topic's last events, using the ID, URI and History fields. It is
	// never sent between nodes.
	QueryLastEvents

	QueryRoomMembers // lists the members of the topic in Query.URI

	QueryRetainedClear // clears the retained event of the topic in Query.URI
	QueryRetainedList  // lists the retained events that Query.Retained selects

	// QueryHistoryClear clears the history of the topic in Query.URI, and also uses Query.Wait. It
	// is never sent between nodes.
	QueryHistoryClear

	// QueryRecheckUser authorizes the grants of the user in Query.Name again. It is never sent
	// between nodes.
	QueryRecheckUser
)

// Query is a call of a meta procedure with its parsed arguments. The component that receives a
// Query may modify it.
type Query struct {
	Kind       QueryKind
	Serializer wamp.Serializer // the serializer in which the response is encoded
	MaxBytes   uint32          // the caller's maximum message size

	Realm   string
	Caller  uint64        // the calling session
	Owner   reserve.Owner // the realm and user that are charged for the call; never sent between nodes
	Session uint64        // the session that the query is about
	ID      uint64        // a subscription or registration id
	Version uint64        // of the tombstone of QueryRetainedClear; never sent between nodes

	Match    wamp.Match
	Name     string   // an authid, an authrole or a node
	Reason   string   // the URI sent to the affected session; may be ""
	Message  string   // the human-readable text for Reason
	Filtered bool     // if true, the query selects only sessions that have one of the roles in the Roles field
	Roles    []string // sorted, without duplicates
	URI      string

	// LikeCrossbar is true if the realm imitates Crossbar. CrossbarEvents makes QueryHistoryEvents
	// return Crossbar's form of the result. Neither is sent between nodes.
	LikeCrossbar, CrossbarEvents bool

	Retained *RetainedQuery      // the arguments of a query about retained events
	History  topics.HistoryQuery // selects the events for QueryHistoryEvents and QueryLastEvents
	Wait     time.Duration       // how long the response may wait for other nodes

	InBackground bool // QueryRecheckUser does not wait for the authorizers
	// IgnoredArguments describes the surplus positional arguments of a revocation or recheck, for
	// its error.
	IgnoredArguments string
}

// RetainedQuery selects a page of a realm's retained events.
type RetainedQuery struct {
	Prefix string // selects only the topics that start with this string
	After  string // selects only the topics that sort after this one
	Limit  int    // the page size
	// These optional functions restrict the list to the caller's permissions. Visible reports
	// whether the caller may subscribe to a topic. Admits reports whether the caller passes an
	// event's receiver filter. They must not be called concurrently.
	Visible func(topic string) bool
	Admits  func(*topics.Filter) bool
}

// Response is the result of a meta procedure: a payload in the query's serializer, or an error.
type Response struct {
	Err     string // the error URI, "" on success
	Text    string // the human-readable text for Err
	Payload codec.Payload
	// for QueryLastEvents: the history's events, from which the worker builds the payload
	Records    []wire.HistoryRecord
	Truncation wire.HistoryTruncation // describes the events that are missing from Records
	WallMillis int64                  // for QueryLastEvents: the median of the nodes' clocks, in Unix milliseconds

	Incomplete bool // some nodes could not be queried
	// ReportComplete makes the RESULT include details.complete even when that value is true. Older
	// releases omit the key in that case.
	ReportComplete bool
	Evicted        bool // events that the query selects are no longer in the history
	HasOlder       bool // for QueryLastEvents: the topic has had events that are older than the returned ones

	// Make, if set, encodes a large response from immutable data. It may run on any goroutine, but
	// only once. Response.Made calls it.
	Make func() Response
	Same any // if set, a cache key that is equal for large responses with the same content
}

// Made returns the response with its payload encoded. It calls the Make function if the response
// has one.
func (r Response) Made() Response {
	if r.Make == nil {
		return r
	}
	encoded := r.Make()
	encoded.Incomplete = encoded.Incomplete || r.Incomplete
	encoded.ReportComplete = r.ReportComplete
	return encoded
}

// Return builds a successful response with the given arguments, encoded in the query's serializer.
func (q *Query) Return(args []any, kwargs codec.Dict) Response {
	_, p := codec.AppendPayload(nil, q.Serializer, args, kwargs)
	return Response{Payload: p}
}

// Missing returns the message for a not-found error URI. The message names the id or realm that the
// query did not find. For other errors, Missing returns "".
func (q *Query) Missing(err string) string {
	switch err {
	case wamp.ErrNoSuchRegistration:
		return fmt.Sprintf("realm %s has no registration %d", wamp.Quoted(q.Realm), q.ID)
	case wamp.ErrNoSuchSubscription:
		return fmt.Sprintf("realm %s has no subscription %d", wamp.Quoted(q.Realm), q.ID)
	case wamp.ErrNoSuchSession:
		switch q.Kind {
		case QueryRemoveCallee:
			return fmt.Sprintf("session %d does not have registration %d", q.Session, q.ID)
		case QueryRemoveSubscriber:
			return fmt.Sprintf("session %d does not have subscription %d", q.Session, q.ID)
		}
		return fmt.Sprintf("realm %s has no session %d", wamp.Quoted(q.Realm), q.Session)
	case wamp.ErrNoSuchRealm:
		return fmt.Sprintf("realm %s no longer exists", wamp.Quoted(q.Realm))
	}
	return ""
}

// Subscribers lists the sessions of one worker or peer that hold a subscription, for QueryExplain.
type Subscribers struct {
	Subscription uint64   // the subscription id
	Node         string   // the peer; "" for a worker of this node
	Sessions     []uint64 // the subscribers' session ids; the list may be shorter than Total
	Total        int
}
