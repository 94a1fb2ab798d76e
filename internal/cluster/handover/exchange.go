package handover

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// An exchange fetches the items that a peer has and this node lacks. A wire.RequestCompareHandoff
// without a body returns the digests. Each bucket that differs is then read once, in pages that are
// ordered by the hashes of the items:
//
//	request:  the bucket in 1 byte, the first hash of the page, and the hashes of the sender's items; each hash has 8 bytes
//	response: the first hash of the next page or 0, and the items that the sender lacks

const (
	hashBytes = 8
	// maxPageBytes is the approximate size limit of a response.
	maxPageBytes = 256 << 10
	// maxPagesInFlight limits the responses in flight in one comparison. The others follow.
	maxPagesInFlight = 8
	pageTimeout      = 10 * time.Second
)

type exchange struct {
	*Handover
	peer      peer.Info
	buckets   []byte                        // the buckets that have yet to be requested
	ownHashes [tables.HandoffBuckets][]byte // the encoded hashes of this node's items in those buckets
	theirs    tables.HandoffDigests
	err       error
}

// Fetch merges the retained events and the testaments of absent nodes that a peer has now. It calls
// done once, possibly before it returns.
func (h *Handover) Fetch(p peer.Info, done func(error)) { h.newExchange(p).run(done) }

func (h *Handover) newExchange(p peer.Info) *exchange { return &exchange{Handover: h, peer: p} }

func (e *exchange) run(done func(error)) {
	e.host.Call(e.peer.Name, wire.RequestCompareHandoff, nil, peer.RequestTimeout, func(response []byte, err error) {
		if err != nil {
			done(err)
			return
		}
		e.theirs = tables.ParseHandoffDigests(response)
		e.fetchDifferingBuckets(done)
	})
}

// eachOwnItem calls f for the items of this node that the peer's digests would cover.
func (e *exchange) eachOwnItem(f itemFunc) {
	e.config.Retention.EachWithHash(f)
	e.config.Directory.EachInherited(e.host.Now(), f.withHash)
}

func (e *exchange) fetchDifferingBuckets(done func(error)) {
	own := digestsOf(e.eachOwnItem)
	differs := func(bucket uint64) bool { return e.theirs[bucket] != 0 && e.theirs[bucket] != own[bucket] }
	for bucket := range uint64(tables.HandoffBuckets) {
		if differs(bucket) {
			e.buckets = append(e.buckets, byte(bucket))
		}
	}

	if len(e.buckets) > 0 {
		e.eachOwnItem(func(b *tables.HandoffItem, hash uint64) {
			if differs(b.Share()) {
				e.ownHashes[b.Share()] = binary.BigEndian.AppendUint64(e.ownHashes[b.Share()], hash)
			}
		})
	}

	join := machine.NewCompletionGroup(func() { done(e.err) })
	for range maxPagesInFlight {
		join.Add()
		e.fetchRemainingBuckets(join.Done)
	}
	join.Done()
}

func (e *exchange) fetchRemainingBuckets(done func()) {
	if len(e.buckets) == 0 {
		done()
		return
	}

	bucket := e.buckets[0]
	e.buckets = e.buckets[1:]
	e.fetchPages(bucket, 0, func() { e.fetchRemainingBuckets(done) })
}

func (e *exchange) fetchPages(bucket byte, firstHash uint64, done func()) {
	body := append(binary.BigEndian.AppendUint64([]byte{bucket}, firstHash), e.ownHashes[bucket]...)
	e.host.Call(e.peer.Name, wire.RequestCompareHandoff, body, pageTimeout, func(response []byte, err error) {
		if err != nil {
			e.err = err
			e.buckets = nil
			done()
			return
		}

		next := e.mergePage(response)
		if next > firstHash {
			e.fetchPages(bucket, next, done)
		} else {
			done()
		}
	})
}

// mergePage returns the first hash of the next page, or 0.
func (e *exchange) mergePage(page []byte) (next uint64) {
	isValid := len(page) >= hashBytes
	if isValid {
		next = binary.BigEndian.Uint64(page)
		page = page[hashBytes:]
	}

	isValid = isValid && tables.ParseHandoffItems(page, func(b *tables.HandoffItem) {
		if b.Owner.Name == "" {
			e.host.MergeFetchedRetained(e.peer, b.Element)
		} else {
			e.inheritTestament(b)
		}
	})

	if !isValid {
		e.err = cmp.Or(e.err, wire.ErrInvalidResponse)
	}
	e.host.OnBucketFetched(e.peer.Name, isValid)
	return next
}

// ServeComparison responds to a wire.RequestCompareHandoff.
func (h *Handover) ServeComparison(_ string, body []byte, respond func([]byte, bool)) {
	switch {
	case len(body) == 0:
		respond(tables.AppendHandoffDigests(nil, new(digestsOf(h.eachItem))), true)
	case len(body) < 1+hashBytes || len(body)%hashBytes != 1:
		respond(nil, false)
	default:
		h.servedPageCount++
		respond(h.encodePage(uint64(body[0]), binary.BigEndian.Uint64(body[1:]), body[1+hashBytes:]), true)
	}
}

func (h *Handover) encodePage(bucket, firstHash uint64, knownHashes []byte) []byte {
	isKnown := make(map[uint64]bool, len(knownHashes)/hashBytes)
	for hash := range slices.Chunk(knownHashes, hashBytes) {
		isKnown[binary.BigEndian.Uint64(hash)] = true
	}

	type hashedItem struct {
		tables.HandoffItem
		hash uint64
	}
	var missing []hashedItem
	h.eachItem(func(b *tables.HandoffItem, hash uint64) {
		if b.Share() == bucket && hash >= firstHash && !isKnown[hash] {
			missing = append(missing, hashedItem{*b, hash})
		}
	})
	slices.SortStableFunc(missing, func(a, b hashedItem) int { return cmp.Compare(a.hash, b.hash) })

	page := make([]byte, hashBytes)
	for i := range missing {
		if len(page) >= maxPageBytes && missing[i].hash != missing[i-1].hash {
			binary.BigEndian.PutUint64(page, missing[i].hash)
			break
		}
		page = tables.AppendHandoffItem(page, &missing[i].HandoffItem)
	}
	return page
}

// itemFunc receives an item, which is valid during the call, and the hash of its element.
type itemFunc func(b *tables.HandoffItem, hash uint64)

func (f itemFunc) withHash(b *tables.HandoffItem) { f(b, topics.Hash(b.Element)) }

func digestsOf(each func(itemFunc)) (digests tables.HandoffDigests) {
	each(func(b *tables.HandoffItem, hash uint64) { digests[b.Share()] ^= hash })
	return digests
}

func (h *Handover) eachItem(f itemFunc) {
	h.eachTestament(f.withHash)
	h.config.Retention.EachWithHash(f)
}

func (h *Handover) eachUnownedEvent(f itemFunc) {
	var present topics.NodeSet
	for p := range h.host.PeerInfos {
		if isStaying(p) {
			present.Add(uint8(p.Slot))
		}
	}
	h.config.Retention.EachUncarried(present, f.withHash)
}
