package pertopic

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

// A node with synced histories exchanges their hash with each peer
// (route.Policy.SyncedHistoriesDigest), to find the peers that cannot confirm anything. The
// guarantee does not depend on that exchange, because each response confirms its own topics.

const (
	// optionQueryInterval is how often a peer is queried while its hash differs.
	optionQueryInterval = int64(time.Second)
	// stalledAckAge is the age from which a withheld acknowledgement is reported in
	// Stats.WithheldCause.
	stalledAckAge = int64(2 * time.Second)
	// abandonedCauseDuration is how long that cause is still reported when its publisher has left.
	// A client that moves after 5 s would otherwise end it before the alarm is raised.
	abandonedCauseDuration = int64(10 * time.Second)
)

// peerOption is what a node knows about a peer's synced histories.
type peerOption struct {
	isKnown    bool
	digest     uint64 // the peer's hash, if isKnown is set
	sentDigest uint64 // the hash that the peer has of this node
	query      peer.Retrier
}

// lacksOption reports whether r is known to have no synced history.
func (r *replica) lacksOption() bool {
	return r.option.isKnown && r.option.digest == 0
}

// nextOptionQueryAt returns when queryOption is due for k, or 0.
func (h *Histories) nextOptionQueryAt(k *replica) int64 {
	o := &k.option
	own := h.policy.SyncedHistoriesDigest()

	// A node without the option needs nothing from its peers. It only notifies them when it has
	// lost the option.
	isUpToDate := o.sentDigest == own && (own == 0 || o.digest == own)
	if isUpToDate || k.Suspect {
		return 0
	}
	return o.query.DueAt()
}

func (h *Histories) queryOption(k *replica) {
	o := &k.option
	own := h.policy.SyncedHistoriesDigest()
	o.query.Call(h.host, k.Name, wire.RequestSyncedHistories, msgp.AppendUint64(nil, own), pushTimeout,
		func(response []byte, err error) bool {
			if err != nil || !h.learnOption(k, response) {
				return false
			}
			o.sentDigest = own
			o.query.Postpone(h.host.Now() + optionQueryInterval)
			return true
		})
}

// learnOption records a peer's hash, and reports whether the message is valid.
func (h *Histories) learnOption(k *replica, message []byte) bool {
	r := wire.Reader{Unread: message}
	digest := r.ReadUint(math.MaxUint64)
	if r.HasFailed {
		return false
	}

	if k.option.isKnown && k.option.digest != digest {
		h.comparisons.startRound(&h.store) // the peer may have dropped topics, or can now confirm them
	}
	k.option.isKnown = true
	k.option.digest = digest
	return true
}

// ServeSyncedHistories handles a peer's wire.RequestSyncedHistories.
func (h *Histories) ServeSyncedHistories(from string, body []byte) (response []byte, ok bool) {
	if i := slices.IndexFunc(h.nodes.peers, func(k *replica) bool { return k.Name == from }); i >= 0 {
		h.learnOption(h.nodes.peers[i], body)
	}
	return msgp.AppendUint64(nil, h.policy.SyncedHistoriesDigest()), true
}

// nodesWithOtherOption returns the peers whose synced histories differ from this node's.
func (h *Histories) nodesWithOtherOption() (names []string) {
	for _, k := range h.nodes.peers {
		if k.option.isKnown && k.option.digest != h.policy.SyncedHistoriesDigest() {
			names = append(names, k.Name)
		}
	}
	slices.Sort(names)
	return names
}

// missingZoneCause returns why no node outside this node's zone can confirm anything, or "" if one
// can.
func (ns *nodeSet) missingZoneCause() string {
	var withoutOption []string
	for _, k := range ns.peers {
		switch {
		case k.Suspect || !ns.isInOtherZone(k):
			continue
		case k.lacksOption():
			withoutOption = append(withoutOption, k.Name)
		default:
			return ""
		}
	}

	switch {
	case len(withoutOption) > 0:
		return "the reachable nodes in other zones lack the option: " +
			sortedList(withoutOption)
	case slices.ContainsFunc(ns.peers, ns.isReachable):
		return "all reachable nodes are in zone " + ns.local.Zone
	}
	return "no other node is reachable"
}

// withheldCause returns why this node cannot acknowledge publications to synced topics, or "" if it
// can.
func (sw *syncWaits) withheldCause() string {
	if cause := sw.nodes.missingZoneCause(); sw.topics.currentPolicy().HistoryDisks() == replicaCount && cause != "" {
		return cause
	}
	if cause := sw.stalledWaitCause(); cause != "" {
		return cause
	}
	if sw.host.Now() < sw.abandonedCauseUntil {
		return sw.abandonedCause
	}
	return ""
}

// rememberStalledWait makes withheldCause report the current stall for a while, because its
// publisher may be leaving.
func (sw *syncWaits) rememberStalledWait() {
	cause := sw.stalledWaitCause()
	if cause == "" {
		return
	}

	if sw.topics.currentPolicy().HistoryDisks() < replicaCount || sw.nodes.missingZoneCause() == "" {
		sw.abandonedCause = cause
		sw.abandonedCauseUntil = sw.host.Now() + abandonedCauseDuration
	}
}

// stalledWaitCause names the nodes that the oldest change waits for, if it has waited for
// stalledAckAge.
func (sw *syncWaits) stalledWaitCause() string {
	i := slices.IndexFunc(sw.all, func(w *syncWait) bool { return !w.hasEnded })
	if i < 0 || sw.host.Now()-sw.all[i].queuedAt < stalledAckAge {
		return ""
	}

	w := sw.all[i]
	var names []string
	for _, k := range slices.Concat([]*replica{sw.nodes.local}, w.sentTo, w.declinedBy, w.topic.skippedPeers()) {
		if w.firstConfirmer == nil || !w.firstConfirmer.sharesZoneWith(k) {
			names = append(names, k.Name)
		}
	}
	return "these nodes have a full or slow disk, or have reached limits.synced_history_bytes: " + sortedList(names)
}

func sortedList(names []string) string {
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}
