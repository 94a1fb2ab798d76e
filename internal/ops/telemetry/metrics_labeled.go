package telemetry

import (
	"strings"

	"kleeblatt/broker/eventstore"
	"kleeblatt/gossip"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// This file has the collectors of the metrics whose labels come from several counters.

func emitMessagesIn(s *Sample, emit emitFunc) {
	for t := range wamp.MessageType(wamp.MessageTypeBound) {
		if n := sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.Received[t] }); n > 0 {
			emit(strings.ToLower(t.String()), n)
		}
	}
}

func emitPluginCounters(s *Sample, emit emitFunc) {
	for _, p := range s.sumPluginCounters() {
		for _, n := range p.Own {
			emit(p.Name+"."+n.Label, float64(n.Value))
		}
	}
}

func emitLimitsReached(s *Sample, emit emitFunc) {
	counts, realmLimitRefusals := s.limitsReached()
	for _, n := range counts {
		emit(n.Label, float64(n.Value))
	}
	emit(route.LimitRealms.String(), float64(realmLimitRefusals))
}

func emitIncompleteResumes(s *Sample, emit emitFunc) {
	emit("not_kept", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.Store.Unkept }))
	emit("cut_off", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.Store.CutOff }))
}

func emitUnorderedResumes(s *Sample, emit emitFunc) {
	emit("timeout", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.Store.MergeTimeouts }))
	emit("memory", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.Store.MergeOverflows }))
}

func emitGaps(s *Sample, emit emitFunc) {
	for reason := range len(eventstore.Stats{}.Gaps) {
		n := sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.Store.Gaps[reason] })
		emit(eventstore.GapReason(reason).String(), n)
	}
}

func emitDropped(s *Sample, emit emitFunc) {
	emit("outbox_full", float64(s.Transport.Dropped))
	emit("message_too_large", float64(s.Transport.TooLarge))

	emit("reply_late", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.RepliesLate }))
	emit("call_part_late", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.ProgressLate }))
	emit("event_too_large", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.EventsTooLarge }))
	emit("event_not_carried", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.EventsUncarriable }))
	emit("event_slow_consumer", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.EventsDropped }))
	emit("frame_unreadable", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.BadFrames }))
	emit("history_too_large", sumOfWorkers(s, func(w *WorkerSample) uint64 {
		return w.HistoryTooLarge
	})+float64(s.Cluster.Histories.TooLarge))
	emit("retained_unchecked", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.RetainedUnchecked }))
	emit("testament_unchecked", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.TestamentsUnchecked }))
	emit("message_above_limit", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.Oversized }))
	emit("event_awaiting_recheck", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.EventsQuarantined }))
	emit("message_unread", sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.UnreadDropped }))

	emit("relay_over_budget", float64(s.Cluster.Dropped+s.Cluster.OverBudget))
	emit("table_entry_unknown", float64(s.Cluster.UnknownEntries))
	emit("session_id_clash", float64(s.Cluster.SessionClashes))
	emit("not_retained", float64(s.Cluster.Retention.Refused))
}

func emitQueueBytes(s *Sample, emit emitFunc) {
	windowBytes := 0
	for i := range s.Cluster.Peers {
		windowBytes += s.Cluster.Peers[i].Stats.WindowBytes
	}

	emit("outbox", float64(s.Transport.OutboxBytes))
	emit("mailbox", sumOfWorkers(s, func(w *WorkerSample) int64 { return w.MailboxBytes }))
	emit("window", float64(windowBytes))
}

func emitRefusedConnections(s *Sample, emit emitFunc) {
	for reason, n := range s.Transport.Refused {
		emit(transport.RefusalNames[reason], float64(n))
	}
	emit("tls_queue", float64(s.Transport.HandshakesRefused))
}

func emitUncompressedBytes(s *Sample, emit emitFunc) {
	emit("sent", float64(s.Transport.Compression.SentUncompressed))
	emit("received", float64(s.Transport.Compression.ReceivedUncompressed))
}

func emitCompressedBytes(s *Sample, emit emitFunc) {
	emit("sent", float64(s.Transport.Compression.SentCompressed))
	emit("received", float64(s.Transport.Compression.ReceivedCompressed))
}

func emitLostFrames(s *Sample, emit emitFunc) {
	for kind, n := range s.Cluster.Mesh.Lost {
		emit(link.LostNames[kind], float64(n))
	}
}

func emitRefusedRelays(s *Sample, emit emitFunc) {
	emit("no_neighbour", float64(s.Cluster.Mesh.Relay.Refused))
	emit("full", float64(s.Cluster.Mesh.Relay.Crowded))
	emit("unreadable", float64(s.Cluster.Mesh.Relay.Strange))
}

func emitPeersByState(s *Sample, emit emitFunc) {
	peersByState := map[gossip.PeerState]float64{}
	for i := range s.Cluster.Peers {
		peersByState[s.Cluster.Peers[i].State]++
	}

	for _, state := range gossip.PeerStates {
		emit(state.String(), peersByState[state])
	}
}

func emitClaims(s *Sample, emit emitFunc) {
	emit("confirmed", float64(s.Cluster.Tables.ClaimsConfirmed))
	emit("refused", float64(s.Cluster.Tables.ClaimsRefused))
	emit("timed_out", float64(s.Cluster.Tables.ClaimsTimedOut))
	emit("withdrawn", float64(s.Cluster.Tables.ClaimsWithdrawn))
	emit("objected", float64(s.Cluster.Tables.RefusalsSent))
}

func emitRegistrationConflicts(s *Sample, emit emitFunc) {
	emit("revoked", float64(s.Cluster.Tables.Revoked))
	emit("standby", float64(s.Cluster.Tables.StoodBy))
	emit("avoided", float64(s.Cluster.Tables.VerdictsChanged))
	emit("taken", float64(s.Cluster.Tables.Taken))
}
