package codec

import "kleeblatt/internal/wamp"

// Payload is the application payload of a message, still encoded: the bytes of Arguments followed
// by those of ArgumentsKw. In JSON it includes the comma and any white space between them. It
// aliases its frame.
//
// A trailing empty list or dict is omitted (SER-09). A single binary value, such as an encrypted
// payload, may take the place of Arguments, and is forwarded like any other payload.
type Payload struct {
	N   uint8 // the number of values in Raw: 0, 1 (Arguments) or 2 (Arguments and ArgumentsKw)
	Raw []byte
}

// Opt is a bit set of the option keys that were present with a legal value.
type Opt uint64

const (
	OptAcknowledge Opt = 1 << iota
	OptExcludeMe
	OptDiscloseMe
	OptExclude
	OptEligible
	OptExcludeAuthID
	OptExcludeAuthRole
	OptEligibleAuthID
	OptEligibleAuthRole
	OptRetain
	OptGetRetained
	OptMatch
	OptInvoke
	OptMode
	OptReceiveProgress
	OptProgress
	OptTimeout
	OptDiscloseCaller
	OptForwardTimeout
	OptConcurrency
	OptReason
	OptTopic
	OptProcedure
	OptCaller
	OptPublisher
	OptBarrier
	OptMessage
	OptPPTScheme
	OptRetained
	OptSubscription
	OptRegistration
	OptPublisherAuthID
	OptPublisherAuthRole
	OptCallerAuthID
	OptCallerAuthRole
	OptRunMode
	OptRKey
	OptForceReregister
	OptKeep
	OptNewest
	// the option x_presence; Options has no field for its value, which must be read from
	// Message.Dict
	OptPresence
	OptOwner
	OptOnce
	OptAfter
	OptRetainRequired
	OptRetainFor
	OptVolatile
	OptShard
	OptLateResponse
	OptTimedOut // the CANCEL option x_timeout
	OptRotate
	OptCorrections
	OptCorrection
	OptVersion
	OptOriginal
	OptCleared
	OptMissing
	OptEarly
	OptRepeat
	OptFallback
)

// OptFilters is the set of the six PUBLISH options that select the receivers of an event
// (subscriber black- and whitelisting).
const OptFilters = OptExclude | OptEligible | OptExcludeAuthID | OptExcludeAuthRole | OptEligibleAuthID |
	OptEligibleAuthRole

// Options holds the known keys of an Options or Details dict, for all message types. Unknown keys
// are skipped (MSG-04), and so are keys that the message's type does not define. A known key with a
// value of the wrong type is a syntax error (MSG-06). A field is zero unless its bit is set in the
// Has field. Slices alias the frame or the parser's scratch memory, and are valid until the next
// call of Parser.Parse.
type Options struct {
	// Has is the set of the options that were present in the dict.
	Has Opt

	Acknowledge, ExcludeMe, DiscloseMe, Retain, GetRetained   bool
	ReceiveProgress, Progress, DiscloseCaller, ForwardTimeout bool
	// LateResponse is the REGISTER option x_late_response, and TimedOut the CANCEL option
	// x_timeout. A value of another type counts as false.
	LateResponse, TimedOut bool
	// Rotate is the REGISTER option x_rotate. A value of another type counts as false.
	Rotate bool
	// Corrections is the SUBSCRIBE option x_corrections, and Correction the EVENT detail
	// x_correction. A value of another type counts as false.
	Corrections, Correction bool
	// Cleared is the EVENT detail _cleared. A value of another type counts as false.
	Cleared bool
	// Early is x_early, an option of SUBSCRIBE and a detail of SUBSCRIBED. A value of another type
	// counts as false.
	Early bool
	// Version and Original are the EVENT details _ver and _original. A value that is no id counts
	// as 0.
	Version, Original uint64
	// Missing is the SUBSCRIBE option x_missing.
	Missing [][]byte
	// Keep is x_keep, which requests a kept subscription. RetainRequired is x_retain_required, with
	// which an event is published only if it can be retained.
	ForceReregister, Keep, RetainRequired bool
	// Volatile is the PUBLISH option x_volatile. A value of another type counts as false.
	Volatile bool
	// Fallback is the CALL option x_fallback. A value of another type counts as false.
	Fallback bool
	// set in the details of an EVENT that delivers a retained event
	Retained bool
	// string options; Msg is the option "message", and Mode is the cancel mode
	Match, Invoke, Mode, Reason, Topic, Procedure, Msg, PPTScheme []byte
	PublisherAuthID, PublisherAuthRole                            []byte
	// RunMode is the CALL option runmode, such as "partition". Owner is the REGISTER option
	// x_owner, a secret token with which a callee takes over its registration from an earlier
	// session.
	CallerAuthID, CallerAuthRole, RunMode, Owner []byte
	// Timeout, Barrier (x_barrier) and Newest (x_newest) are in milliseconds
	Timeout, Concurrency, Caller, Publisher, Barrier, Newest uint64
	// x_retain_for: the retained event's lifetime in milliseconds
	RetainFor uint64
	// x_repeat: the milliseconds since the original of a repeated publication
	Repeat uint64
	// the id of the subscription or registration that the router revokes
	Subscription, Registration uint64
	// the publisher sequence's name, and x_after (the receipt of an earlier publication)
	Sequence, After []byte
	// Shard is the value of the REGISTER option x_shard.
	Shard []byte
	RKey  uint64 // the hash of the routing key (rkey), which is never 0
	// the publication's sequence number in the option x_once, which deduplicates publications
	OnceNumber                       uint64
	Exclude, Eligible                []uint64
	ExcludeAuthID, ExcludeAuthRole   [][]byte
	EligibleAuthID, EligibleAuthRole [][]byte
}

// Message is one parsed WAMP message of any type. Its slices alias the frame or the parser's
// scratch memory, and are valid until the next call of Parser.Parse or until the frame is
// overwritten.
type Message struct {
	Type wamp.MessageType

	// Request is the message's first id, or 0 if it has none. That is usually the request id. In
	// ERROR it is the id of the failed request, in WELCOME the session id, and in EVENT the
	// subscription id.
	Request uint64
	// ID is the message's second id, if it has one. It is the subscription id in SUBSCRIBED and
	// UNSUBSCRIBE, the registration id in REGISTERED, UNREGISTER and INVOCATION, and the
	// publication id in PUBLISHED and EVENT.
	ID uint64
	// RequestType is the type of the failed request. It is set only for ERROR.
	RequestType wamp.MessageType
	// URI is the topic, procedure, error, realm (HELLO), reason (ABORT, GOODBYE), auth method
	// (CHALLENGE) or signature (AUTHENTICATE) as UTF-8 text, unescaped. It is nil if the realm of
	// HELLO is null.
	URI []byte
	// Options holds the decoded values of the known keys in the message's Options or Details dict.
	Options Options
	// Dict is the whole Options, Details or Extra dict, still encoded. Methods such as
	// Parser.ParseHelloDetails and Parser.ParseWelcomeDetails parse it.
	Dict []byte
	// Pass holds the passthrough options: the entries of Message.Dict that the router copies
	// unchanged to the receiver's Details.
	Pass Passthrough
	// Payload holds the encoded Arguments and ArgumentsKw. The parser has checked their syntax,
	// UTF-8 and nesting depth, but has not decoded them.
	Payload Payload
}

// EventDetails are the keys that a router writes into EVENT.Details; zero values are left out.
type EventDetails struct {
	Topic             []byte
	Publisher         uint64
	PublisherAuthID   string
	PublisherAuthRole string
	Retained          bool
	TrustLevelPlusOne uint64      // the event's trustlevel plus 1; 0 omits the trustlevel key
	Passthrough       Passthrough // the publisher's passthrough options, encoded in the EVENT's serializer
	Correction        bool        // x_correction: the retained event replaces the subscriber's last value
	Version, Original uint64      // _ver and _original
	Cleared           bool        // _cleared: the topic's value is gone
}

// InvocationDetails are the keys that a router writes into INVOCATION.Details; zero values are left
// out.
type InvocationDetails struct {
	Procedure         []byte
	Caller            uint64
	CallerAuthID      string
	CallerAuthRole    string
	ReceiveProgress   bool
	Progress          bool
	TimeoutMillis     uint64      // the call's timeout in milliseconds
	TrustLevelPlusOne uint64      // the call's trustlevel plus 1; 0 omits the trustlevel key
	Passthrough       Passthrough // the caller's passthrough options, encoded in the INVOCATION's serializer
}
