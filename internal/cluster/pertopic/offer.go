package pertopic

import (
	"cmp"
	"math"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A new replica may already have a topic's log, for example from its disk. So a node first offers
// the log's digest, and hands over only the logs that differ. dropSummary.droppedSequences has a
// separate digest, because it expires.
//
//	request:  the sender's clock, then for each topic: realm, topic, digest, digest of the dropped sequences
//	response: the sender's clock, and a string with one byte for each topic

// The values of the bytes in the response to an offer. Each specifies what the receiver needs of
// one topic.
const (
	wantNoEvents = iota
	wantAllEvents
	wantDropSummaryOnly
	// only in the response to a wire.RequestSyncedOffer: the receiver wants nothing, and may lack
	// the topic on disk
	cannotConfirm
)

// maxTopicsPerOffer bounds the topics of one request.
const maxTopicsPerOffer = 1024

// queueOffer queues t to be offered to a replica, which then requests the events if its copy
// differs.
func (r *replica) queueOffer(t *Topic) { r.backlogsOf(t).offerBacklog.add(t, 0) }

// sendOffers sends k the digests of the topics in the offerBacklog of one of its sets, up to the
// limit on requests in flight.
func (h *Histories) sendOffers(k *replica, set *backlogSet) {
	b := &set.offerBacklog
	for k.canSend(b) && h.host.Now() >= set.retryAt {
		kind := wire.RequestTopicOffer
		if k.isSyncedBacklog(b) {
			kind = wire.RequestSyncedOffer
		}

		body := appendClock(nil, h.clock.nowMicros())
		p := new(pushRequest)
		maxTopics := cmp.Or(h.StepLimit, maxTopicsPerOffer)
		for len(b.queue) > 0 && len(p.topicRanges) < maxTopics && len(body) < maxPushBytes {
			t := b.queue[0]
			b.removeFirstTopic()
			p.topicRanges = append(p.topicRanges, sentRange{topic: t})
			body = msgp.AppendString(body, t.realm.name)
			body = msgp.AppendString(body, t.name)
			body = msgp.AppendUint64(body, t.digest())
			body = msgp.AppendUint64(body, t.dropSummary.droppedSequencesDigest())
		}

		b.addInFlight(p, len(body))
		h.host.Call(k.Name, kind, body, pushTimeout, func(response []byte, err error) {
			r := wire.Reader{Unread: response}
			clock := int64(r.ReadUint(maxTimestamp))
			wanted := r.ReadText()
			ok := err == nil && !r.HasFailed && len(wanted) == len(p.topicRanges)

			if ok {
				h.clock.advanceTo(h.host.Now(), clock)
				h.queueWantedTopics(k, p, wanted, kind)
			}
			h.finishPush(k, b, p, ok)
		})
	}
}

func (h *Histories) queueWantedTopics(k *replica, p *pushRequest, wanted []byte, kind wire.RequestKind) {
	for i, s := range p.topicRanges {
		switch t := s.topic; {
		case k.isGone:
			continue
		// The response to a plain offer shows that the peer has the events in memory, which
		// confirms no synced topic.
		case wanted[i] == cannotConfirm ||
			(wanted[i] == wantNoEvents && t.isSynced() && kind != wire.RequestSyncedOffer):
			h.skip(t, k)
		// A peer that is no longer a replica needs nothing. One that was skipped meanwhile may just
		// be slow, so it still gets the log.
		case wanted[i] == wantNoEvents || (!h.isStillReplica(t, k) && !t.skips(k)):
			continue
		case wanted[i] == wantDropSummaryOnly && len(t.records) > 0:
			// A dropSummary is sent only with events, so resend the last event.
			k.backlogsOf(t).handoverBacklog.add(t, t.records[len(t.records)-1].Stamp)
		default:
			k.backlogsOf(t).handoverBacklog.add(t, 0)
		}
	}
}

// ServeOffer handles a peer's offer of topic digests, and responds with the topics whose events
// this node needs. That includes the topics that this node is about to drop, because the peer
// relies on it to store them or pass them on.
func (h *Histories) ServeOffer(body []byte) (response []byte, ok bool) {
	response, ok = h.serveOffer(body, func(_ Key, wanted byte) byte { return wanted })
	if ok {
		h.Headroom.Open()
	}
	return response, ok
}

// serveOffer is ServeOffer with a function that can change the response for each topic.
func (h *Histories) serveOffer(body []byte, adjust func(k Key, wanted byte) byte) (response []byte, ok bool) {
	r := wire.Reader{Unread: body}
	clock := int64(r.ReadUint(maxTimestamp))

	var wanted []byte
	for len(r.Unread) > 0 && len(wanted) < maxTopicsPerOffer {
		k := Key{wamp.UnsafeString(r.ReadText()), wamp.UnsafeString(r.ReadText())}
		t := h.store.Get(k)
		digest := r.ReadUint(math.MaxUint64)
		droppedSequencesDigest := r.ReadUint(math.MaxUint64)

		if t != nil {
			h.updateReplicas(t, true)
		}

		switch {
		case t == nil || t.role != roleReplica || t.digest() != digest:
			wanted = append(wanted, adjust(k, wantAllEvents))
		case droppedSequencesDigest != 0 && droppedSequencesDigest != t.dropSummary.droppedSequencesDigest():
			wanted = append(wanted, adjust(k, wantDropSummaryOnly))
		default:
			wanted = append(wanted, adjust(k, wantNoEvents))
		}
	}

	if r.HasFailed || len(r.Unread) > 0 || h.nodes.isLeaving {
		return nil, false
	}

	h.Startup.recordPush(wire.RequestTopicOffer, len(body))
	h.clock.advanceTo(h.host.Now(), clock)
	return msgp.AppendStringFromBytes(appendClock(nil, h.clock.nowMicros()), wanted), true
}
