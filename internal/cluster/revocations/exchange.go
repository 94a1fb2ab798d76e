package revocations

import (
	"encoding/binary"
	"math"
	"slices"

	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

const (
	// maxShardExchangeBytes is the approximate size limit of one request that exchanges revocations
	// with a peer. The limit keeps loop iterations short.
	maxShardExchangeBytes = 256 << 10
	// encodedShardSummaryBytes is the encoded size of a shard's digest and size.
	encodedShardSummaryBytes = 12
)

// compareDigests starts an exchange with a peer by sending it the digest of this node's
// revocations.
func (r *Replica) compareDigests(p peer.Info, done func(ok bool)) {
	r.removeExpired()
	body := binary.BigEndian.AppendUint64(nil, r.set.Digest())
	r.host.Call(p.Name, wire.RequestRevocationCompare, body, peer.RequestTimeout, func(response []byte, err error) {
		if err != nil || len(response) != revocation.NumShards*encodedShardSummaryBytes {
			done(err == nil && len(response) == 0)
			return
		}

		theirs := new([revocation.NumShards]revocation.Summary)
		for i := range theirs {
			b := response[i*encodedShardSummaryBytes:]
			theirs[i] = revocation.Summary{
				Digest: binary.BigEndian.Uint64(b),
				Bytes:  int(binary.BigEndian.Uint32(b[8:]) & math.MaxInt32),
			}
		}
		r.exchangeShards(p, theirs, 0, done)
	})
}

func (r *Replica) serveDigestComparison(_ string, body []byte, respond func([]byte, bool)) {
	r.removeExpired()
	if ok := len(body) == 8; !ok || binary.BigEndian.Uint64(body) == r.set.Digest() {
		respond(nil, ok)
		return
	}

	response := make([]byte, 0, revocation.NumShards*encodedShardSummaryBytes)
	for i := range revocation.NumShards {
		s := r.set.Summary(uint8(i))
		response = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(response, s.Digest), uint32(s.Bytes))
	}
	respond(response, true)
}

// exchangeShards exchanges the entries of the next differing shards with a peer. handledShards is
// the number of shards that were already handled. The first shard is different for each peer, so a
// joining node fetches different shards from its peers at first, and then finds most of the others
// equal.
func (r *Replica) exchangeShards(
	p peer.Info,
	theirs *[revocation.NumShards]revocation.Summary,
	handledShards int,
	done func(ok bool),
) {
	const stride = 157 // about 256 divided by the golden ratio, which spreads the peers' first shards evenly
	var shards []uint8
	for size := 0; handledShards < revocation.NumShards && size < maxShardExchangeBytes; handledShards++ {
		i := uint8(int(p.Slot)*stride + handledShards)
		if own := r.set.Summary(i); own.Digest != theirs[i].Digest {
			shards = append(shards, i)
			size += min(max(own.Bytes, theirs[i].Bytes), maxShardExchangeBytes)
		}
	}

	if len(shards) == 0 {
		done(true)
		return
	}

	body := append(binary.BigEndian.AppendUint16(nil, uint16(len(shards))), shards...)
	r.host.Call(p.Name, wire.RequestRevocationExchange, r.appendShards(body, shards, nil), peer.RequestTimeout,
		func(response []byte, err error) {
			ok := err == nil
			if ok {
				_, ok = r.decodeAndMerge(p.Name, response)
			}
			if ok {
				r.exchangeShards(p, theirs, handledShards, done)
			} else {
				done(false)
			}
		})
}

// PushRestored sends the stored versions of restored entries to all peers, and calls done once
// every reachable peer has responded or timed out. A peer that has confirmed rejects the revoked
// tokens. The request is an exchange of no shards, so its size does not depend on the size of the
// set.
func (r *Replica) PushRestored(entries []revocation.Entry, done func(Result)) {
	body := binary.BigEndian.AppendUint16(nil, 0)
	for _, e := range entries {
		if stored, found := r.set.Get(e.Key); found {
			body = revocation.AppendEntry(body, stored)
		}
	}

	result := Result{Confirmed: 1}
	request := peer.Request{Kind: wire.RequestRevocationExchange, Body: body, To: peer.SelectAll}
	request.GatherByName(r.host, func(name string, _ []byte, err error) {
		if err == nil {
			result.Confirmed++
		} else {
			result.Unconfirmed = append(result.Unconfirmed, name)
		}
	}, func() {
		slices.Sort(result.Unconfirmed)
		done(result)
	})
}

func (r *Replica) serveShardExchange(from string, body []byte, respond func([]byte, bool)) {
	var n int
	if len(body) >= 2 {
		n = int(binary.BigEndian.Uint16(body))
	}
	if n > revocation.NumShards || len(body) < 2+n {
		respond(nil, false)
		return
	}

	entries, ok := r.decodeAndMerge(from, body[2+n:])
	theirs := make(map[revocation.Entry]bool, len(entries))
	for _, e := range entries {
		theirs[e] = true
	}
	respond(r.appendShards(nil, body[2:2+n], theirs), ok)
}

// appendShards appends the encoded entries of the given shards, omitting the entries in except.
func (r *Replica) appendShards(dst []byte, shards []uint8, except map[revocation.Entry]bool) []byte {
	for _, i := range shards {
		for _, e := range r.set.Shard(i) {
			if !except[e] {
				dst = revocation.AppendEntry(dst, e)
			}
		}
	}
	return dst
}

// decodeAndMerge merges encoded entries and returns them. ok is false if some are malformed.
func (r *Replica) decodeAndMerge(from string, b []byte) (entries []revocation.Entry, ok bool) {
	entries, err := revocation.ParseEntries(b)
	if err != nil {
		r.host.ReportDroppedEntries(from, err)
	}
	r.merge(from, entries)
	return entries, err == nil
}
