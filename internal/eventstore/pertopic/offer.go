package pertopic

import (
	"math"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// A keeper may already have a log that it is due, for example from its disk. So a node first offers the log's digest, and hands over only
// the logs that differ.
//
//	request:  the sender's clock, then for each topic: realm, topic, digest
//	response: the sender's clock, and a string with one byte for each topic, which is 1 if the topic is wanted

// maxOffers bounds the topics of one request.
const maxOffers = 1024

// offer queues all of t for a keeper.
func (k *keeper) offer(t *Topic) {
	if k.Legacy {
		k.handover.add(t, 0)
	} else {
		k.offers.add(t, 0)
	}
}

// offerToKeepers queues all of t for both of its keepers.
func (h *Histories) offerToKeepers(t *Topic) {
	for _, k := range t.keepers {
		if h.isPeer(k) {
			k.offer(t)
		}
	}
}

// sendOffers sends as many offers as may be in flight.
func (h *Histories) sendOffers(k *keeper) {
	b := &k.offers
	for k.canSend(b) && h.host.Now() >= k.retryAt {
		body, p := appendClock(nil, h.now()), new(push)
		for len(b.queue) > 0 && len(p.topics) < maxOffers && len(body) < maxPushBytes {
			t := b.queue[0]
			b.pop()
			p.topics = append(p.topics, sent{topic: t})
			body = msgp.AppendString(body, t.realm.name)
			body = msgp.AppendString(body, t.name)
			body = msgp.AppendUint64(body, t.digest())
		}
		b.start(p, len(body))
		h.host.Request(k.Name, QuestionOffer, body, pushTimeout, func(response []byte, ok bool) {
			r := wire.Reader{B: response}
			clock, wanted := int64(r.Num(maxNumber)), r.Text()
			ok = ok && !r.Bad && len(wanted) == len(p.topics)
			if ok {
				h.clock.observe(h.host.Now(), clock)
				k.takeWanted(p, wanted)
			}
			h.finishPush(k, b, p, ok)
		})
	}
}

func (k *keeper) takeWanted(p *push, wanted []byte) {
	for i, s := range p.topics {
		if wanted[i] != 0 && !k.gone {
			k.handover.add(s.topic, 0)
		}
	}
}

// ServeOffer tells a peer which of its topics this node lacks. It also wants those that it is about to drop, because the peer relies on
// it to keep them or pass them on.
func (h *Histories) ServeOffer(body []byte) (response []byte, ok bool) {
	r := wire.Reader{B: body}
	clock := int64(r.Num(maxNumber))
	var wanted []byte
	for len(r.B) > 0 && len(wanted) < maxOffers {
		t := h.store.Get(Key{wamp.Text(r.Text()), wamp.Text(r.Text())})
		digest := r.Num(math.MaxUint64)
		if t != nil {
			h.place(t, true)
		}
		if t != nil && h.keeps(t) && t.digest() == digest {
			wanted = append(wanted, 0)
		} else {
			wanted = append(wanted, 1)
		}
	}
	if r.Bad || len(r.B) > 0 || h.leaving {
		return nil, false
	}
	h.notePush(QuestionOffer, len(body))
	h.clock.observe(h.host.Now(), clock)
	return msgp.AppendStringFromBytes(appendClock(nil, h.now()), wanted), true
}
