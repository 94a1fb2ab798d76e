package worker

import (
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
)

// AskKind is what a worker asks the owner of the tables on behalf of a caller.
type AskKind uint8

const (
	AskSessionCount AskKind = iota + 1 // Filtered, Roles
	AskSessionList                     // Filtered, Roles
	AskSession                         // Session
	AskExplain                         // URI
	AskBarrier                         // Wait

	AskKill         // Session, Reason, Message
	AskKillAuthID   // Who, Reason, Message
	AskKillAuthRole // Who, Reason, Message
	AskKillAll      // Reason, Message
	AskSilence      // nodes ask each other: the leaves to come are not reported (SMA-13)

	AskRegistrations
	AskRegistrationLookup // URI, Match
	AskRegistrationMatch  // URI
	AskRegistration       // ID
	AskCallees            // ID
	AskCalleeCount        // ID
	AskRemoveCallee       // ID, Session, Reason

	AskSubscriptions
	AskSubscriptionLookup // URI, Match
	AskSubscriptionMatch  // URI
	AskSubscription       // ID
	AskSubscribers        // ID
	AskSubscriberCount    // ID
	AskRemoveSubscriber   // ID, Session, Reason
	AskEvents             // ID, History

	AskForget // Who: a node that is lost for good
	AskUsers  // who is online
)

// Ask is one call of a procedure of the node's own, whose arguments have been read. It belongs to its
// receiver.
type Ask struct {
	Kind       AskKind
	Serializer wamp.Serializer // that the answer is wanted in
	BytesMax   uint32          // of a message that the caller takes
	Realm      string
	Caller     uint64 // the session that asks
	Session    uint64
	ID         uint64 // of a subscription or registration
	Match      wamp.Match
	Who        string   // an authid, an authrole or a node
	Reason     string   // what a session is told whose something ends, a URI; "": nothing
	Message    string   // the same, for people
	Filtered   bool     // only those of Roles
	Roles      []string // sorted, none twice
	URI        string
	History    broker.HistoryQuery
	Ago        int64         // of AskEvents: milliseconds of the replay buffers that are asked for; 0: the history
	Had, Was   []uint64      // with Ago: the caller's last publications, and its earlier sessions
	Answer     *Answer       // not nil: the worker has the answer, which only has to be made
	Wait       time.Duration // how long the answer may wait for others
}

// Answer is what a procedure of the node's own returns: a payload in the asked serializer, or an error.
type Answer struct {
	Err     string // URI of the error, "" for none
	Text    string // for people, with Err
	Payload codec.Payload

	Incomplete bool // a part of the cluster could not be asked
	SaysSo     bool // the caller is told that it is complete, too: older nodes say nothing

	// Make makes a long answer, of what never changes; nil: it is all here. Any goroutine may call it, once.
	// See Made.
	Make func() Answer
	Same any // not nil: equal for long answers that are the same
}

// Return is the answer with these values.
func (q *Ask) Return(args []any, kwargs codec.Dict) Answer {
	_, p := codec.AppendPayload(nil, q.Serializer, args, kwargs)
	return Answer{Payload: p}
}
