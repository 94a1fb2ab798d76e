package wire

import (
	"errors"

	"kleeblatt/broker"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"

	"github.com/tinylib/msgp/msgp"
)

const (
	filterItemsMax = 1 << 16 // entries of one filter list in a frame: far above what fits a sensible PUBLISH
	// TriedMax is how many callees may refuse one call before its caller is told: more than the workers of a
	// pool, and 1 KiB of the frame.
	TriedMax = 128
	// TriedBytesMax bounds what is sent in vain for one call, which travels whole to each callee: the largest
	// one to eight of them.
	TriedBytesMax = 128 << 20
)

// Kind says which fields of a frame count.
type Kind uint8

const (
	Publish Kind = iota + 1 // realm, uri (topic), id (publication), from, flags, filter, pass, payload
	// session (callee), realm, uri (called procedure), id (registration), call, worker, from, flags, timeout,
	// tried, pass, payload
	Invoke
	Reply            // session (caller), call, flags, pass, payload
	Error            // session (caller), call, uri (error), flags, pass, payload
	Cancel           // session (callee), call, worker, mode
	Pressure         // session (publisher), level; if the session is a callee, also call and worker
	Refuse           // session (caller), call, level (why), rest: the frameInvoke that was refused
	PublishTestament // like framePublish: what a session has left behind
	Accept           // session (caller), call: the callee has the first part of a progressive call
	// Store is a message between event stores. Package eventstore encodes it; Frame does not.
	Store
)

// Publishes says that the frame is a publication.
func (k Kind) Publishes() bool { return k == Publish || k == PublishTestament }

const (
	FlagExcludeMe     uint16 = 1 << iota // publish: not to the publisher itself
	FlagDisclose                         // publish, invoke: from is to be shown
	FlagRetain                           // publish
	FlagProgress                         // invoke: receive_progress; reply: not the last
	flagFilter                           // publish: filter lists follow
	flagPass                             // options that pass through follow
	FlagMore                             // invoke: further parts of the call will come
	FlagFurther                          // invoke: a further part of a call that the callee has
	FlagTakesPassthru                    // invoke: the caller understands payload passthru mode
	FlagPassthru                         // invoke: the payload is in payload passthru mode
	// publish, among stored events only: it was too large. A retained one hides the older ones
	FlagVoid
	FlagNumbered // publish: its source has it in a replay buffer; Node, Worker and Number follow
	FlagOnce     // publish: it belongs to an x_once stream; Once follows
	FlagRecorded // publish: the history of its topic records it; Node, Worker and Number follow
)

// Why a callee's worker refused an invocation that it provably did not start.
const (
	RefusedGone uint8 = iota // the session has no such registration (any more)
	RefusedBusy              // at its concurrency limit
	RefusedAway              // the callee itself says that it is not available
)

// Identity is a session as it is shown to others.
type Identity struct {
	Session          uint64
	AuthID, AuthRole []byte
	Trust            uint32 // its role's trust level + 1; 0: none
}

// Frame is one frame between workers of one node or of two, parsed. Slices alias the frame and the reader's
// scratch memory. The head is a sequence of msgpack values, the payload's bytes follow untouched.
type Frame struct {
	Kind    Kind
	Flags   uint16
	Level   uint8
	Worker  uint8 // the caller's worker, or the publisher's
	Mode    wamp.CancelMode
	Session uint64
	Call    uint64 // the caller's worker's number of the call
	ID      uint64
	Timeout uint64
	Realm   []byte
	URI     []byte
	From    Identity
	Filter  broker.Filter
	Tried   []uint64

	Node, Number uint64 // with FlagNumbered or FlagRecorded: the source's incarnation, and its number for the publication
	Once         Once   // with FlagOnce

	Serializer wamp.Serializer // of pass and payload
	Pass       codec.Pass
	Payload    codec.Payload
	Rest       []byte
}

var ErrFrame = errors.New("wire: malformed forward frame")

// AppendFrame appends the encoded frame to dst.
func AppendFrame(dst []byte, f *Frame) []byte {
	dst = append(dst, needs(f.Kind, f.Flags), byte(f.Kind))
	flags := f.Flags &^ flagPass
	if f.Pass.N > 0 {
		flags |= flagPass
	}
	if f.Kind.Publishes() {
		return appendPublishFrame(dst, f, flags)
	}
	dst = appendNum(dst, f.Session)
	switch f.Kind {
	case Invoke:
		dst = appendNum(dst, f.Call)
		dst = append(dst, f.Worker)
		dst = appendNum(dst, f.ID)
		dst = appendNum(dst, uint64(flags))
		dst = appendNum(dst, f.Timeout)
		dst = appendText(dst, f.Realm)
		dst = appendText(dst, f.URI)
		dst = appendIdentity(dst, &f.From)
		dst = AppendIDs(dst, f.Tried)
		return appendPayload(dst, f)
	case Reply:
		dst = appendNum(dst, f.Call)
		dst = appendNum(dst, uint64(flags))
		return appendPayload(dst, f)
	case Error:
		dst = appendNum(dst, f.Call)
		dst = appendText(dst, f.URI)
		dst = appendNum(dst, uint64(flags))
		return appendPayload(dst, f)
	case Cancel:
		dst = appendNum(dst, f.Call)
		dst = append(dst, f.Worker)
		return appendNum(dst, uint64(f.Mode))
	case Pressure:
		dst = appendNum(dst, uint64(f.Level))
		if f.Call == 0 {
			return dst
		}
		// Releases up to 0.3 ignore these fields, and pause the callee for limits.pause like a publisher.
		return append(appendNum(dst, f.Call), f.Worker)
	case Refuse:
		dst = appendNum(dst, f.Call)
		dst = appendNum(dst, uint64(f.Level))
		return append(dst, f.Rest...)
	case Accept:
		return appendNum(dst, f.Call)
	}
	panic("wire: forward frame of unknown kind")
}

func appendPublishFrame(dst []byte, f *Frame, flags uint16) []byte {
	dst = appendText(dst, f.Realm)
	dst = appendText(dst, f.URI)
	dst = appendNum(dst, f.ID)
	dst = appendIdentity(dst, &f.From)
	flags &^= flagFilter
	if f.Filter.Has != 0 {
		flags |= flagFilter
	}
	dst = appendNum(dst, uint64(flags))
	if f.Filter.Has != 0 {
		dst = appendNum(dst, uint64(f.Filter.Has))
		dst = AppendIDs(dst, f.Filter.Exclude)
		dst = AppendIDs(dst, f.Filter.Eligible)
		for _, l := range textLists(&f.Filter) {
			dst = appendTexts(dst, *l)
		}
	}
	if flags&flagsOfSequence != 0 {
		dst = appendSequence(dst, f)
	}
	return appendPayload(dst, f)
}

func appendIdentity(dst []byte, i *Identity) []byte {
	dst = appendNum(dst, i.Session)
	dst = appendText(dst, i.AuthID)
	dst = appendText(dst, i.AuthRole)
	return appendNum(dst, uint64(i.Trust))
}

func appendPayload(dst []byte, f *Frame) []byte {
	dst = append(dst, byte(f.Serializer)) // so small a number is its own encoding
	if f.Pass.N > 0 {
		dst = appendNum(dst, uint64(f.Pass.N))
		dst = msgp.AppendBytes(dst, f.Pass.Raw)
	}
	return append(append(dst, f.Payload.N), f.Payload.Raw...)
}

func AppendIDs(dst []byte, ids []uint64) []byte {
	dst = msgp.AppendArrayHeader(dst, uint32(len(ids)))
	for _, id := range ids {
		dst = appendNum(dst, id)
	}
	return dst
}

func appendTexts(dst []byte, texts [][]byte) []byte {
	dst = msgp.AppendArrayHeader(dst, uint32(len(texts)))
	for _, t := range texts {
		dst = appendText(dst, t)
	}
	return dst
}

// textLists are the filter's lists of authids and authroles in the order in which they are encoded.
func textLists(f *broker.Filter) [4]*[][]byte {
	return [4]*[][]byte{&f.ExcludeAuthID, &f.ExcludeAuthRole, &f.EligibleAuthID, &f.EligibleAuthRole}
}

// Parse reads an encoded frame into f. It overwrites f, and uses the memory of its lists again.
func (f *Frame) Parse(frame []byte) error {
	r := Reader{B: frame}
	f.Kind = r.head()
	if f.Kind.Publishes() {
		f.Realm, f.URI = r.Text(), r.Text()
		f.ID = r.Num(wamp.MaxID)
		r.identity(&f.From)
		f.Flags = uint16(r.Num(0xffff))
		f.Filter.Has = 0
		if f.Flags&flagFilter != 0 {
			r.filter(&f.Filter)
		}
		if f.Flags&flagsOfSequence != 0 {
			r.sequence(f)
		}
		r.payload(f)
		return r.Err()
	}
	f.Session = r.Num(wamp.MaxID)
	switch f.Kind {
	case Invoke:
		f.Call = r.Num(1<<64 - 1)
		f.Worker = uint8(r.Num(broker.MaxWorkers - 1))
		f.ID = r.Num(wamp.MaxID)
		f.Flags = uint16(r.Num(0xffff))
		f.Timeout = r.Num(1<<64 - 1)
		f.Realm, f.URI = r.Text(), r.Text()
		r.identity(&f.From)
		f.Tried = r.IDs(f.Tried[:0], TriedMax)
		r.payload(f)
	case Reply:
		f.Call = r.Num(1<<64 - 1)
		f.Flags = uint16(r.Num(0xffff))
		r.payload(f)
	case Error:
		f.Call = r.Num(1<<64 - 1)
		f.URI = r.Text()
		f.Flags = uint16(r.Num(0xffff))
		r.payload(f)
	case Cancel:
		f.Call = r.Num(1<<64 - 1)
		f.Worker = uint8(r.Num(broker.MaxWorkers - 1))
		f.Mode = wamp.CancelMode(r.Num(uint64(wamp.Skip)))
	case Pressure:
		f.Level = uint8(r.Num(2))
		f.Call = 0
		if len(r.B) > 0 {
			f.Call = r.Num(1<<64 - 1)
		}
		if f.Call != 0 {
			f.Worker = uint8(r.Num(broker.MaxWorkers - 1))
		}
	case Refuse:
		f.Call = r.Num(1<<64 - 1)
		f.Level = uint8(r.Num(0xff))
		f.Rest = r.B
	case Accept:
		f.Call = r.Num(1<<64 - 1)
	default:
		r.Bad = true
	}
	return r.Err()
}

// Route reads of a frame what decides to which worker it goes: a publication goes by its realm and topic to
// the workers with receivers, any other frame to the worker that owns the session (session % workers). The
// slices alias the frame.
func Route(frame []byte) (session uint64, publish bool, realm, topic []byte, err error) {
	r := Reader{B: frame}
	switch r.head() {
	case Publish, PublishTestament:
		publish = true
		realm, topic = r.Text(), r.Text()
	case Invoke, Reply, Error, Cancel, Pressure, Refuse, Accept:
		session = r.Num(wamp.MaxID)
	default:
		r.Bad = true
	}
	return session, publish, realm, topic, r.Err()
}

// IsCall reports whether a frame begins a call, or asks the other node: when its link fails before it left,
// it must never run later.
func IsCall(frame []byte) bool {
	return len(frame) > 1 && (Kind(frame[1]) == Invoke || Kind(frame[1]) == frameQuestion)
}

// IsEvent reports whether a frame is a publication: what may be dropped, and is counted, where the receiver
// cannot keep up.
func IsEvent(frame []byte) bool { return len(frame) > 1 && Kind(frame[1]).Publishes() }

// IsTestament reports whether a frame publishes a testament.
func IsTestament(frame string) bool { return len(frame) > 1 && Kind(frame[1]) == PublishTestament }

// Publication reads of a frame which publication it is; false where it is none.
func Publication(frame []byte) (id uint64, ok bool) {
	var f Frame
	if !IsEvent(frame) || f.Parse(frame) != nil {
		return 0, false
	}
	return f.ID, true
}
