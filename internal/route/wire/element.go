package wire

import (
	"encoding/binary"
	"errors"
	"math"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// elementFormatVersion is the first byte of every encoded element.
const elementFormatVersion = 1

// ElementKind identifies the type of an element.
type ElementKind uint8

const (
	Interest     ElementKind = 1 // the node has subscribers for a realm, match policy and topic
	Registration ElementKind = 2 // one callee of a procedure
	Session      ElementKind = 3 // one open session: an entry of the directory
	// SubscriptionNote announces that a session has subscribed or unsubscribed. It is removed right
	// after it is added.
	SubscriptionNote ElementKind = 7
	Testament        ElementKind = 5 // an event to publish when its session ends
	Retained         ElementKind = 6 // a retained event
	// ClientInfo holds additional session details in Crossbar-compatible realms.
	ClientInfo ElementKind = 8
	// ForceReregisterRight accompanies a registration with force_reregister, and holds its callee's
	// authid and authrole. Release 0.1 does not know this kind.
	ForceReregisterRight ElementKind = 9
	// KeptSubscription means that the node has a kept subscription (one with x_keep) for a realm,
	// match policy and topic.
	KeptSubscription ElementKind = 10
	// OwnerTokenRight accompanies a registration with x_owner, and holds the hash of that token.
	// Release 0.2 does not know this kind.
	OwnerTokenRight ElementKind = 12
	// Presence means that a session is a member of a topic; see Member. Release 0.2 does not know
	// it.
	Presence ElementKind = 13
	// Shard accompanies a registration with x_shard, and holds the hash of that name. Release 0.2
	// does not know this kind.
	Shard ElementKind = 14
)

// OwnerTokenHashBytes is the size of the token hash in an OwnerTokenRight element.
const OwnerTokenHashBytes = 16

// Element is one entry of a node's set in the routing tables. The encoding is canonical: two
// elements are equal exactly if their encodings are. An encoded element therefore serves as its own
// key and can be hashed.
type Element struct {
	Kind  ElementKind
	Realm string
	Match wamp.Match
	URI   string

	Session uint64 // the session id; not set for Interest, KeptSubscription and Retained

	// Fields of a Registration. ForceReregisterRight, OwnerTokenRight and Retained elements also
	// use HybridClock.
	Invoke         wamp.Invoke
	Concurrency    uint32
	HybridClock    uint64 // the hybrid logical clock at the REGISTER, or at a retained event's PUBLISH
	Tentative      bool   // a claim that is not confirmed yet; calls are never routed to it
	DiscloseCaller bool
	ForwardTimeout bool // the callee enforces CALL.timeout itself

	OwnerTokenHash string // the hash of the client's x_owner token; set only in an OwnerTokenRight
	ShardNameHash  uint64 // the hash of the callee's x_shard name, never 0; set only in elements of kind Shard

	Subscribed bool // true for a subscribe and false for an unsubscribe; set only in a SubscriptionNote

	// Principal is the client's identity, in Session and ForceReregisterRight elements.
	auth.Principal

	// Fields of a Testament. Retained also uses Frame.
	Scope            Scope
	TestamentSortKey uint64 // orders a session's testaments; after release 0.2, a hybrid clock value
	Frame            string // the publication, as an encoded forward frame

	// Fields of a Retained element, in addition to HybridClock and Frame.
	PublisherNodeName string // the name of the publisher's node

	// ClientDetails holds the additional session details of a ClientInfo element, as a dict in
	// MessagePack.
	ClientDetails string
}

// ErrElement is returned for an element that is malformed or was written by a later version.
var ErrElement = errors.New("wire: unknown or malformed table element")

const (
	elementTentative = 1 << iota
	elementDiscloseCaller
	elementForwardTimeout
)

const allRegistrationFlags = elementTentative | elementDiscloseCaller | elementForwardTimeout

// AppendElement appends the encoded element.
func AppendElement(dst []byte, e *Element) []byte {
	switch e.Kind {
	case Registration:
		return AppendRegistration(dst, e)
	case Session:
		return AppendSession(dst, e.Realm, e.Session, &e.Principal)
	case ClientInfo:
		return AppendClientInfo(dst, e.Realm, e.Session, []byte(e.ClientDetails))
	case SubscriptionNote:
		return AppendSubscriptionNote(dst, e.Realm, e.Match, e.URI, e.Session, e.Subscribed)
	case Testament:
		return AppendTestament(dst, e)
	case Retained:
		return AppendRetained(dst, e)
	case ForceReregisterRight:
		return AppendForceReregisterRight(dst, e)
	case OwnerTokenRight:
		return AppendOwnerTokenRight(dst, e)
	case Shard:
		dst = AppendElementKey(dst, Shard, e.Realm, e.Match, e.URI)
		dst = binary.AppendUvarint(dst, e.Session)
		return binary.AppendUvarint(dst, e.ShardNameHash)
	case KeptSubscription:
		return AppendElementKey(dst, KeptSubscription, e.Realm, e.Match, e.URI)
	}
	return AppendInterest(dst, e.Realm, e.Match, e.URI)
}

// AppendInterest appends the encoded interest in a topic. The encoding ends with the topic.
func AppendInterest(dst []byte, realm string, match wamp.Match, topic string) []byte {
	return AppendElementKey(dst, Interest, realm, match, topic)
}

// IsInterest reports whether an encoded element has the kind Interest.
func IsInterest(element string) bool {
	return len(element) > 1 && element[0] == elementFormatVersion && ElementKind(element[1]) == Interest
}

// IsKeptSubscription reports whether an encoded element has the kind KeptSubscription.
func IsKeptSubscription(element string) bool {
	return len(element) > 1 && element[0] == elementFormatVersion && ElementKind(element[1]) == KeptSubscription
}

// IsInterestOrRegistration reports whether an encoded element is an interest or a registration. It
// does not validate the element.
func IsInterestOrRegistration(element string) bool {
	return IsInterest(element) ||
		(len(element) > 1 && element[0] == elementFormatVersion && ElementKind(element[1]) == Registration)
}

// AppendRegistration appends the encoded registration; e.Kind does not matter.
func AppendRegistration(dst []byte, e *Element) []byte {
	dst = AppendElementKey(dst, Registration, e.Realm, e.Match, e.URI)
	dst = binary.AppendUvarint(dst, e.Session)
	dst = append(dst, byte(e.Invoke))
	dst = binary.AppendUvarint(dst, uint64(e.Concurrency))
	dst = binary.AppendUvarint(dst, e.HybridClock)

	var flags byte
	if e.Tentative {
		flags |= elementTentative
	}
	if e.DiscloseCaller {
		flags |= elementDiscloseCaller
	}
	if e.ForwardTimeout {
		flags |= elementForwardTimeout
	}
	return append(dst, flags)
}

// AppendSession appends the encoded directory entry of a session.
func AppendSession(dst []byte, realm string, session uint64, p *auth.Principal) []byte {
	dst = append(dst, elementFormatVersion, byte(Session))
	dst = appendElementText(dst, realm)
	dst = binary.AppendUvarint(dst, session)
	dst = appendElementText(dst, p.AuthID)
	dst = appendElementText(dst, p.AuthRole)
	dst = appendElementText(dst, p.AuthMethod)
	return appendElementText(dst, p.AuthProvider)
}

// AppendClientInfo appends the encoded ClientInfo element of a session. details is a dict in
// MessagePack.
func AppendClientInfo(dst []byte, realm string, session uint64, details []byte) []byte {
	dst = append(dst, elementFormatVersion, byte(ClientInfo))
	dst = appendElementText(dst, realm)
	dst = binary.AppendUvarint(dst, session)
	return appendElementText(dst, string(details))
}

// AppendTestament appends the encoded testament of a session; e.Kind does not matter.
func AppendTestament(dst []byte, e *Element) []byte {
	dst = append(dst, elementFormatVersion, byte(Testament))
	dst = appendElementText(dst, e.Realm)
	dst = binary.AppendUvarint(dst, e.Session)
	dst = append(dst, byte(e.Scope))
	dst = binary.AppendUvarint(dst, e.TestamentSortKey)
	return appendElementText(dst, e.Frame)
}

// AppendRetained appends the encoded retained event; e.Kind does not matter.
func AppendRetained(dst []byte, e *Element) []byte {
	dst = append(dst, elementFormatVersion, byte(Retained))
	dst = appendElementText(dst, e.Realm)
	dst = binary.AppendUvarint(dst, e.HybridClock)
	dst = appendElementText(dst, e.PublisherNodeName)
	return appendElementText(dst, e.Frame)
}

// IsRetained reports whether an encoded element is a retained event. It does not validate the
// element.
func IsRetained(element string) bool {
	return len(element) > 1 && element[0] == elementFormatVersion && ElementKind(element[1]) == Retained
}

// AppendSubscriptionNote appends the encoded note that a session has subscribed or unsubscribed.
func AppendSubscriptionNote(
	dst []byte,
	realm string,
	match wamp.Match,
	topic string,
	session uint64,
	subscribed bool,
) []byte {
	dst = AppendElementKey(dst, SubscriptionNote, realm, match, topic)
	dst = binary.AppendUvarint(dst, session)
	if subscribed {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// EncodeSessionRevokedNote returns an encoded SubscriptionNote element that announces that a
// session has been revoked. The element's URI is reserved, so releases before 0.4 ignore the
// element.
func EncodeSessionRevokedNote(realm string, session uint64) string {
	return string(AppendSubscriptionNote(nil, realm, wamp.Exact, revokedNoteURI, session, false))
}

// revokedNoteURI marks a SubscriptionNote element as announcing a revoked session. No other
// SubscriptionNote has this URI, because subscriptions to reserved topics are never announced.
const revokedNoteURI = wamp.TopicSessionLeave

// IsSessionRevokedNote reports whether an encoded element was written by EncodeSessionRevokedNote.
func IsSessionRevokedNote(element string) bool {
	if len(element) < 2 || ElementKind(element[1]) != SubscriptionNote {
		return false
	}
	e, err := ParseElement(element)
	return err == nil && e.URI == revokedNoteURI
}

// AppendForceReregisterRight appends the encoded ForceReregisterRight element of a registration;
// e.Kind does not matter.
func AppendForceReregisterRight(dst []byte, e *Element) []byte {
	dst = AppendElementKey(dst, ForceReregisterRight, e.Realm, e.Match, e.URI)
	dst = binary.AppendUvarint(dst, e.Session)
	dst = binary.AppendUvarint(dst, e.HybridClock)
	return appendElementText(appendElementText(dst, e.AuthID), e.AuthRole)
}

// AppendOwnerTokenRight appends the encoded OwnerTokenRight element of a registration; e.Kind does
// not matter.
func AppendOwnerTokenRight(dst []byte, e *Element) []byte {
	dst = AppendElementKey(dst, OwnerTokenRight, e.Realm, e.Match, e.URI)
	dst = binary.AppendUvarint(dst, e.Session)
	dst = binary.AppendUvarint(dst, e.HybridClock)
	return appendElementText(dst, e.OwnerTokenHash)
}

// IsDirectoryElement reports whether an encoded element belongs to the session directory. It does
// not validate the element.
func IsDirectoryElement(element string) bool {
	return IsSession(element) || (len(element) > 1 && element[0] == elementFormatVersion &&
		(ElementKind(element[1]) == Testament || isClientInfo(element)))
}

func isClientInfo(element string) bool { return ElementKind(element[1]) == ClientInfo }

// IsSession reports whether an encoded element has the kind Session. It does not validate the
// element.
func IsSession(element string) bool {
	return len(element) > 1 && element[0] == elementFormatVersion && ElementKind(element[1]) == Session
}

func appendElementText(dst []byte, text string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

// AppendElementKey appends the common prefix of all elements that refer to a topic or procedure.
func AppendElementKey(dst []byte, kind ElementKind, realm string, match wamp.Match, uri string) []byte {
	dst = append(dst, elementFormatVersion, byte(kind))
	dst = appendElementText(dst, realm)
	dst = append(dst, byte(match))
	return appendElementText(dst, uri)
}

// ParseElement decodes an element. The strings of the result alias s. It accepts only the canonical
// encoding that the Append functions write, without trailing bytes.
func ParseElement(s string) (Element, error) {
	r := elementReader{unread: s}
	var e Element
	if r.readByte() != elementFormatVersion {
		return e, ErrElement
	}

	e.Kind = ElementKind(r.readByte())
	e.Realm = r.readText()
	if e.Kind == Interest || e.Kind == Registration || e.Kind == SubscriptionNote || e.Kind == ForceReregisterRight ||
		e.Kind == OwnerTokenRight || e.Kind == Shard || e.Kind == KeptSubscription {
		e.Match = wamp.Match(r.readByte())
		e.URI = r.readText()
	}
	if e.Match > wamp.Wildcard {
		return e, ErrElement
	}

	switch e.Kind {
	case Interest, KeptSubscription:
		// These kinds have no further fields.
	case Registration:
		e.Session = r.readUvarint(wamp.MaxID)
		e.Invoke = wamp.Invoke(r.readByte())
		e.Concurrency = uint32(r.readUvarint(math.MaxUint32))
		e.HybridClock = r.readUvarint(math.MaxUint64)
		flags := r.readByte()
		e.Tentative = flags&elementTentative != 0
		e.DiscloseCaller = flags&elementDiscloseCaller != 0
		e.ForwardTimeout = flags&elementForwardTimeout != 0
		if e.Invoke > wamp.Last || flags > allRegistrationFlags || e.Session == 0 {
			return e, ErrElement
		}
	case Session:
		e.Session = r.readUvarint(wamp.MaxID)
		e.AuthID = r.readText()
		e.AuthRole = r.readText()
		e.AuthMethod = r.readText()
		e.AuthProvider = r.readText()
		if e.Session == 0 {
			return e, ErrElement
		}
	case ClientInfo:
		e.Session = r.readUvarint(wamp.MaxID)
		e.ClientDetails = r.readText()
		if e.Session == 0 {
			return e, ErrElement
		}
	case SubscriptionNote:
		e.Session = r.readUvarint(wamp.MaxID)
		subscribed := r.readByte()
		e.Subscribed = subscribed == 1
		if e.Session == 0 || subscribed > 1 {
			return e, ErrElement
		}
	case ForceReregisterRight:
		e.Session = r.readUvarint(wamp.MaxID)
		e.HybridClock = r.readUvarint(math.MaxUint64)
		e.AuthID = r.readText()
		e.AuthRole = r.readText()
		if e.Session == 0 {
			return e, ErrElement
		}
	case OwnerTokenRight:
		e.Session = r.readUvarint(wamp.MaxID)
		e.HybridClock = r.readUvarint(math.MaxUint64)
		e.OwnerTokenHash = r.readText()
		if e.Session == 0 || len(e.OwnerTokenHash) != OwnerTokenHashBytes {
			return e, ErrElement
		}
	case Shard:
		e.Session = r.readUvarint(wamp.MaxID)
		e.ShardNameHash = r.readUvarint(math.MaxUint64)
		if e.Session == 0 || e.ShardNameHash == 0 {
			return e, ErrElement
		}
	case Testament:
		e.Session = r.readUvarint(wamp.MaxID)
		e.Scope = Scope(r.readByte())
		e.TestamentSortKey = r.readUvarint(math.MaxUint64)
		e.Frame = r.readText()
		if e.Session == 0 || e.Scope > Destroyed {
			return e, ErrElement
		}
	case Retained:
		e.HybridClock = r.readUvarint(math.MaxUint64)
		e.PublisherNodeName = r.readText()
		e.Frame = r.readText()
	default:
		return e, ErrElement
	}

	if r.hasFailed || r.unread != "" {
		return e, ErrElement
	}
	return e, nil
}

// elementReader decodes an element field by field. hasFailed is set by the first invalid field and
// stays set.
type elementReader struct {
	unread    string
	hasFailed bool
}

func (r *elementReader) readByte() byte {
	if r.unread == "" {
		r.hasFailed = true
		return 0
	}
	b := r.unread[0]
	r.unread = r.unread[1:]
	return b
}

// readUvarint reads a number that is at most limit and uses its shortest encoding.
func (r *elementReader) readUvarint(limit uint64) uint64 {
	var v uint64
	for i := range min(len(r.unread), binary.MaxVarintLen64) {
		b := r.unread[i]
		v |= uint64(b&0x7f) << (7 * i & 63)
		if b < 0x80 {
			// Reject a padded encoding, a number beyond 64 bits, and one above the limit.
			if (b == 0 && i > 0) || (b > 1 && i == binary.MaxVarintLen64-1) || v > limit {
				break
			}
			r.unread = r.unread[i+1:]
			return v
		}
	}

	r.hasFailed = true
	return 0
}

func (r *elementReader) readText() string {
	if s := r.unread; s != "" && s[0] < 0x80 && int(s[0]) < len(s) { // fast path: the length fits in one byte
		r.unread = s[1+s[0]:]
		return s[1 : 1+s[0]]
	}

	n := r.readUvarint(math.MaxInt32)
	if r.hasFailed || n > uint64(len(r.unread)) {
		r.hasFailed = true
		return ""
	}
	t := r.unread[:n]
	r.unread = r.unread[n:]
	return t
}

// Scope specifies when a testament is published. Sessions cannot be resumed, so both scopes are due
// at the same time, and Detached testaments are published first.
type Scope uint8

const (
	Detached  Scope = iota // the testament is published when the session loses its connection
	Destroyed              // the testament is published when the session ends
	NumScopes
)
