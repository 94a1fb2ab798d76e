package pertopic

import (
	"slices"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/route/wire"
)

// An overdue change is tried again after each fallbackReplicaDelay. A disk can fail for hours, so a
// peer that has declined the change is not sent its events each time. It gets a probe instead: a
// comparison (compare.go) that claims no events, so the peer refuses it only if it would decline
// any event of the topic. A probe confirms nothing. It only allows the next push.

// probeState paces the probes to one peer.
type probeState struct {
	nextAt        int64
	inFlightCount int
}

// sendProbes probes the peers that have declined changes, if that is due.
func (sw *syncWaits) sendProbes(now int64) {
	for _, k := range sw.nodes.peers {
		p := &k.synced.probes
		if now < p.nextAt || p.inFlightCount > 0 || !sw.nodes.mayConfirm(k) {
			continue
		}

		p.nextAt = now + fallbackReplicaDelay
		for topics := range slices.Chunk(sw.topicsDeclinedBy(k), maxTopicsPerOffer) {
			sw.probe(k, topics)
		}
	}
}

func (sw *syncWaits) topicsDeclinedBy(k *replica) (topics []*Topic) {
	isListed := map[*Topic]bool{}
	for _, w := range sw.all {
		if !w.hasEnded && slices.Contains(w.declinedBy, k) && !isListed[w.topic] {
			isListed[w.topic] = true
			topics = append(topics, w.topic)
		}
	}
	return topics
}

func (sw *syncWaits) probe(k *replica, topics []*Topic) {
	const needsCommit, eventBytes, isSynced = 0, 0, 1
	body := appendNumbers(appendClock(nil, sw.clock.nowMicros()), needsCommit)
	for _, t := range topics {
		body = msgp.AppendString(msgp.AppendString(body, t.realm.name), t.name)
		body = appendNumbers(body, t.digest(), eventBytes, isSynced)
	}

	k.synced.probes.inFlightCount++
	sw.host.Call(k.Name, wire.RequestTopicCompare, body, pushTimeout, func(response []byte, err error) {
		k.synced.probes.inFlightCount--

		r := wire.Reader{Unread: response}
		for _, t := range topics {
			result := r.ReadUint(copyIsRefused)
			if result == copyDiffers {
				readInventory(&r)
			}
			// After a failed probe, the push itself has to show whether the peer has recovered.
			if err != nil || result != copyIsRefused {
				sw.retryOn(k, t)
			}
		}
	})
}

// retryOn makes k a candidate again for the changes of t that it has declined.
func (sw *syncWaits) retryOn(k *replica, t *Topic) {
	for _, w := range sw.byTopic[t] {
		if !w.hasEnded && slices.Contains(w.declinedBy, k) {
			w.declinedBy = slices.DeleteFunc(w.declinedBy, k.is)
			sw.reviewWait(w)
		}
	}
}
