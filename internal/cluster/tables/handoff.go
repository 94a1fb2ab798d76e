package tables

import (
	"maps"
	"slices"
	"strings"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"

	"github.com/tinylib/msgp/msgp"
)

// The handoff state consists of the retained events, and the testaments of absent nodes whose
// sessions have not ended yet. Package handover compares it between nodes.

// HandoffBuckets is the number of buckets into which the handoff state is divided, by publication
// id, so that one bucket fits in a link frame.
const HandoffBuckets = 64

// HandoffItem is one item of the handoff state: a retained event or a testament. Only a testament
// has an Owner.
type HandoffItem struct {
	Element string // the encoded retained event or testament
	ID      uint64 // the publication id
	Owner   Incarnation
	// for a testament: the nanoseconds that remain until the absent node's sessions count as ended
	Left int64
}

// Incarnation identifies the incarnation of the node that had a testament's session.
type Incarnation struct {
	Name         string // the node's name
	Epoch, Nonce uint64
}

// Share returns the number of the handoff bucket that the item belongs to.
func (h *HandoffItem) Share() uint64 { return h.ID % HandoffBuckets }

// HandoffDigests holds a digest of each bucket's elements, which does not depend on their order.
type HandoffDigests [HandoffBuckets]uint64

// Add includes an item in its bucket's digest. Each item must be added only once.
func (d *HandoffDigests) Add(b *HandoffItem) { d[b.Share()] ^= topics.Hash(b.Element) }

// AppendHandoffDigests appends the digests of the buckets that are not empty.
func AppendHandoffDigests(dst []byte, s *HandoffDigests) []byte {
	for bucket, digest := range s {
		if digest != 0 {
			dst = msgp.AppendUint64(msgp.AppendUint64(dst, uint64(bucket)), digest)
		}
	}
	return dst
}

// ParseHandoffDigests decodes the output of AppendHandoffDigests. It stops at the first invalid
// value.
func ParseHandoffDigests(b []byte) (s HandoffDigests) {
	r := wire.Reader{Unread: b}
	for len(r.Unread) > 0 && !r.HasFailed {
		bucket := r.ReadUint(HandoffBuckets - 1)
		s[bucket] = r.ReadUint(1<<64 - 1)
	}
	return s
}

// AppendHandoffItem appends the encoded item.
func AppendHandoffItem(dst []byte, b *HandoffItem) []byte {
	dst = msgp.AppendString(dst, b.Element)
	dst = msgp.AppendString(dst, b.Owner.Name)
	if b.Owner.Name == "" {
		return dst
	}
	dst = msgp.AppendUint64(msgp.AppendUint64(dst, b.Owner.Epoch), b.Owner.Nonce)
	return msgp.AppendUint64(dst, uint64(max(b.Left, 0)))
}

// ParseHandoffItems calls each with a copy of every item that AppendHandoffItem wrote to b. It
// reports whether all of b was valid.
func ParseHandoffItems(b []byte, each func(*HandoffItem)) bool {
	r := wire.Reader{Unread: b}
	for len(r.Unread) > 0 && !r.HasFailed {
		x := HandoffItem{Element: string(r.ReadText()), Owner: Incarnation{Name: string(r.ReadText())}}
		if x.Owner.Name != "" {
			x.Owner.Epoch = r.ReadUint(1<<64 - 1)
			x.Owner.Nonce = r.ReadUint(1<<64 - 1)
			x.Left = int64(r.ReadUint(1 << 62))
		}
		if r.HasFailed {
			break
		}

		e, err := wire.ParseElement(x.Element)
		if err != nil {
			return false
		}
		var f wire.Frame
		if f.Parse(wamp.UnsafeBytes(e.Frame)) != nil || !f.Kind.Publishes() {
			return false
		}

		x.ID = f.ID
		each(&x)
	}
	return !r.HasFailed
}

// EachUncarried calls f for the retained events that neither this node nor any of the given nodes
// owns.
func (ret *Retention) EachUncarried(owners topics.NodeSet, f func(*HandoffItem)) {
	for _, k := range ret.entryList {
		otherOwners := k.remoteOwners
		otherOwners.AndNot(owners)
		if !k.ownedLocally && otherOwners == k.remoteOwners {
			f(&HandoffItem{Element: k.element, ID: k.publicationID})
		}
	}
}

// EachWithHash calls f for all retained events and tombstones, with the hash that
// HandoffDigests.Add computes. The item is valid during the call.
func (ret *Retention) EachWithHash(f func(b *HandoffItem, hash uint64)) {
	var b HandoffItem
	for _, k := range ret.entryList {
		if k.elementHash == 0 {
			k.elementHash = topics.Hash(k.element)
		}
		b.Element = k.element
		b.ID = k.publicationID
		f(&b, k.elementHash)
	}
}

// HasUnowned reports whether some retained event may be in no node's set.
func (ret *Retention) HasUnowned() bool {
	return len(ret.unownedEntries)+len(ret.urgentUnownedEntries) > 0
}

// MergeFetched merges a retained event that a peer has, but need not own, and returns its hybrid
// clock timestamp. Unless an owner's set arrives with the event, this node later takes it over.
func (ret *Retention) MergeFetched(
	d *Directory,
	from route.NodeSlot,
	element string,
	now int64,
	out []Effect,
) (_ []Effect, clock uint64) {
	if ret.Holds(element) {
		return out, 0
	}

	ret.now = now
	out, clock, _ = ret.mergeWithRepairs(d, from, element, true, out)
	ret.RemoteRemove(from, element, now)
	return out, clock
}

// Inherit adds a retained event that no node owns, and returns its hybrid clock timestamp. This
// node may later take ownership of the event; see Tick. Events and tombstones may be of any age and
// come in any order, because they are merged like those from peers. The caller must advance the
// hybrid clock past the returned timestamp.
func (ret *Retention) Inherit(element string, now int64, out []Effect) (_ []Effect, clock uint64) {
	if e := ret.eventsByElement[element]; e != nil {
		return out, e.Clock
	}

	ret.now = now
	out, clock, _ = ret.mergeRemoteEvent(element, out)
	if e := ret.eventsByElement[element]; e != nil {
		ret.markUnowned(ret.entries[e], now, true)
	}
	return out, clock
}

// inheritedTestaments holds the testaments, received as handoff state, of an absent node that this
// node has never been connected to. If the absent node does not return, they are orphaned like
// the copies that its peers hold.
type inheritedTestaments struct {
	absentNode Incarnation
	testaments testamentsByID
	// publishAt is the time at which the absent node's sessions count as ended.
	publishAt int64
}

// EachTestament calls f for the testaments of that node's sessions, ordered by id. It skips those
// of replaced sessions.
func (d *Directory) EachTestament(node route.NodeSlot, f func(id uint64, element string)) {
	d.sessionsByNode[node].testaments.forEach(func(id uint64, element string) {
		if e, _ := wire.ParseElement(element); !d.replacedSessions.Get(e.Session) {
			f(id, element)
		}
	})
}

// forEach calls f for the testaments in the order of their ids. The order must be deterministic,
// because callers send the testaments to peers, and simulator runs must be reproducible.
func (t testamentsByID) forEach(f func(id uint64, element string)) {
	for _, id := range slices.Sorted(maps.Keys(t)) {
		f(id, t[id].element)
	}
}

// EachInherited calls f for the testaments that were received as handoff state, ordered by node and
// id.
func (d *Directory) EachInherited(now int64, f func(*HandoffItem)) {
	for _, h := range d.handoffTestaments {
		h.testaments.forEach(func(id uint64, element string) {
			f(&HandoffItem{Element: element, ID: id, Owner: h.absentNode, Left: h.publishAt - now})
		})
	}
}

// Inherit stores a testament of an absent node, which a peer has sent as handoff state.
func (d *Directory) Inherit(b *HandoffItem, now int64) {
	at, known := slices.BinarySearchFunc(d.handoffTestaments, b.Owner.Name,
		func(h *inheritedTestaments, name string) int { return strings.Compare(h.absentNode.Name, name) })
	if !known {
		d.handoffTestaments = slices.Insert(d.handoffTestaments, at,
			&inheritedTestaments{absentNode: b.Owner, testaments: testamentsByID{}, publishAt: max(now+b.Left, 1)})
	}

	h := d.handoffTestaments[at]
	if h.absentNode == b.Owner {
		h.testaments[b.ID] = storedTestament{element: b.Element}
	}
}

// HasInherited reports whether this node holds unpublished testaments of an incarnation that it has
// received as handoff state.
func (d *Directory) HasInherited(owner Incarnation) bool {
	return slices.ContainsFunc(d.handoffTestaments, func(h *inheritedTestaments) bool { return h.absentNode == owner })
}

// Is sets the incarnation of the node in a slot. It is called before that node's sessions are
// synced.
func (d *Directory) Is(node route.NodeSlot, incarnation Incarnation) {
	d.sessionsByNode[node].incarnation = incarnation
}

// resolveInheritedTestaments handles the testaments of a node that were received as handoff state,
// once that node has returned as incarnation o and its set has arrived. Testaments of o itself are
// discarded, because the set replaces them. Testaments of an earlier incarnation are published if
// their sessions no longer exist.
func (d *Directory) resolveInheritedTestaments(o Incarnation, current testamentsByID) {
	isOfNode := func(h *inheritedTestaments) bool { return h.absentNode.Name == o.Name }
	i := slices.IndexFunc(d.handoffTestaments, isOfNode)
	if i < 0 {
		return
	}

	for id := range current { // their sessions are open, even if the directory does not replicate them
		delete(d.handoffTestaments[i].testaments, id)
	}
	d.releaseInheritedTestaments(isOfNode, o)
}

// Over publishes the named node's testaments that were received as handoff state. It is called when
// that node's sessions count as ended.
func (d *Directory) Over(name string) {
	d.releaseInheritedTestaments(func(h *inheritedTestaments) bool { return h.absentNode.Name == name }, Incarnation{})
}

// Overdue calls f with the name of each absent node whose testaments were received as handoff
// state, and whose deadline to return has passed. It moves that deadline to nextCheck. The function
// f may call Directory.Over.
func (d *Directory) Overdue(now, nextCheck int64, f func(name string)) {
	if at := d.InheritedDue(); at == 0 || now < at {
		return
	}
	for _, h := range slices.Clone(d.handoffTestaments) {
		if now >= h.publishAt {
			h.publishAt = nextCheck
			f(h.absentNode.Name)
		}
	}
}

// InheritedDue returns the earliest deadline of the absent nodes whose testaments were received as
// handoff state, or 0 if there are none.
func (d *Directory) InheritedDue() (at int64) {
	for _, h := range d.handoffTestaments {
		if at == 0 || h.publishAt < at {
			at = h.publishAt
		}
	}
	return at
}

// releaseInheritedTestaments removes the testaments that were received as handoff state and that
// the matches function selects. It publishes each one, unless the testament belongs to the
// incarnation current or its session is still open.
func (d *Directory) releaseInheritedTestaments(matches func(*inheritedTestaments) bool, current Incarnation) {
	d.handoffTestaments = slices.DeleteFunc(d.handoffTestaments, func(h *inheritedTestaments) bool {
		if !matches(h) {
			return false
		}
		if h.absentNode != current {
			for id, x := range h.testaments {
				if d.hasOpenSession(x.element) {
					delete(h.testaments, id)
				}
			}
			d.queueTestaments(h.absentNode, h.testaments)
		}
		return true
	})
}

// hasOpenSession reports whether the session of a testament still exists. A session can outlive an
// incarnation if its node moved to a higher epoch without restarting.
func (d *Directory) hasOpenSession(testament string) bool {
	e, _ := wire.ParseElement(testament)
	r := d.openRealm(e.Realm)
	if r == nil {
		return false
	}
	x, known := d.sessionsByRealm[r.Index].byID.lookup(e.Session)
	return known && !d.awaitsSweep(&x)
}
