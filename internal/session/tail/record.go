package tail

import (
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// MaxTextBytes is the length to which a record truncates each name, URI and text.
	MaxTextBytes = 512
	// maxPayloadBytes is how much of a payload a record holds.
	maxPayloadBytes = 1 << 10
)

// Kind is the type of a Record. The numbers are part of the protocol between nodes.
type Kind uint8

// The values of Kind.
const (
	Login Kind = iota
	Leave
	Refused
	Ignored   // the bridge has ignored keys of a request
	Authorize // an authorizer's decision
	Subscribe
	Register
	Publish
	Delivery // a worker's share of the receivers of another worker's publication
	Event    // the user of Filter.User has been sent an event
	Call
	Unsubscribe    // this kind and the following ones exist since 0.8
	Recheck        // a session is being authorized again
	RecheckRequest // a call of kleeblatt.user.recheck; User is its argument
	numKinds
)

var kindNames = [numKinds]string{
	"login", "leave", "refused", "ignored", "authorize", "subscribe", "register", "publish", "delivery", "event",
	"call", "unsubscribe", "recheck", "recheck",
}

type kindSet uint64

func (s kindSet) has(k Kind) bool { return s&(1<<k) != 0 }

// Record describes one thing that has happened on a worker. Its strings may alias a message,
// because a tap copies them.
type Record struct {
	Kind        Kind
	At          int64 // on the node's monotonic clock
	Realm, User string
	Agent       string
	Session     uint64 // for a Delivery, that of the publisher
	Action      string // the request that was refused or authorized
	URI         string
	Error       string // an error URI
	Text        string // may quote a payload only if Error is set; see redactor
	Duration    int64
	Publication uint64
	Fanout
	Payload, Result Payload
}

// Fanout describes how one worker has handled a publication.
type Fanout struct {
	Sent, Excluded, Withheld uint64 // see Receivers
	Workers                  uint64 // the bit set of the node's workers that have subscribers
	NodeSlots                []byte // the peers to which the publisher's worker has sent it
}

// Payload is the beginning of a message's arguments.
type Payload struct {
	codec.Payload
	Serializer wamp.Serializer // 0 if Raw is plain text
	Size       uint64          // that of the whole payload
}

// PayloadOf returns the part of p that a record holds. The result aliases p.
func PayloadOf(s wamp.Serializer, p codec.Payload) Payload {
	size := len(p.Raw)
	p.Raw = p.Raw[:min(size, maxPayloadBytes)]
	return Payload{p, s, uint64(size)}
}

// Filter selects records. An empty field selects all.
type Filter struct {
	Realm, User, Prefix string
	Payloads            bool // records include payloads
}

func (f *Filter) coversURI(realm, uri string) bool {
	return (f.Realm == "" || f.Realm == realm) && strings.HasPrefix(uri, f.Prefix)
}

func (f *Filter) selects(r *Record) bool {
	switch r.Kind {
	case Refused, Ignored:
		// A refused token has no user and no URI, but may be the reason why the viewer sees nothing
		// else.
		matchesRealm := r.Realm == "" || f.Realm == "" || f.Realm == r.Realm
		matchesUser := r.User == "" || f.User == "" || f.User == r.User
		return matchesRealm && matchesUser && (r.URI == "" || strings.HasPrefix(r.URI, f.Prefix))
	case Delivery: // frames do not name the publisher's user
		return f.coversURI(r.Realm, r.URI)
	case Event:
		return f.User != "" && f.User == r.User && f.coversURI(r.Realm, r.URI)
	}
	return (f.User == "" || f.User == r.User) && f.coversURI(r.Realm, r.URI)
}
