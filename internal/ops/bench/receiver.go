package bench

// maxBufferedLatencies is how many latencies a receiver buffers before it takes the histogram's
// lock.
const maxBufferedLatencies = 64

// receiver is a subscriber or a callee. It checks the sequence of messages from each sender that
// uses its topic or procedure (its group). Only the session's reader goroutine uses it.
type receiver struct {
	run        *run
	session    Session
	groupIndex int
	groupCount int
	// one per sender to this topic or procedure; index i is for sender groupIndex + i·groupCount
	sequenceTrackers []sequenceTracker
	// whether each sender's probe message has arrived, indexed like sequenceTrackers
	probeReceivedFrom []bool
	bufferedLatencies []int64
}

func (r *run) newReceiver(b Session, i int) *receiver {
	groups := r.cfg.topicOrProcedureCount()
	n := groupSize(r.cfg.Senders, i%groups, groups)
	return &receiver{
		run:               r,
		session:           b,
		groupIndex:        i % groups,
		groupCount:        groups,
		sequenceTrackers:  make([]sequenceTracker, n),
		probeReceivedFrom: make([]bool, n),
		bufferedLatencies: make([]int64, 0, maxBufferedLatencies),
	}
}

// trackArrival reads a message's stamp (sender, sequence number and due time). It returns the
// sender, the stamp, and whether the message arrived in order, late or twice. The sender is nil for
// a probe message, and for a message to another topic or procedure.
func (r *receiver) trackArrival(raw []byte, senders []*sender) (from *sender, st messageStamp, v arrivalKind) {
	st, ok := readStamp(raw)
	if !ok || st.senderIndex >= len(senders) || st.senderIndex%r.groupCount != r.groupIndex {
		return nil, st, 0
	}

	at := st.senderIndex / r.groupCount
	s := senders[st.senderIndex]
	if st.seq == probeSeq {
		if !r.probeReceivedFrom[at] && r.run.cfg.Flow == PubSub {
			r.probeReceivedFrom[at] = true
			s.unprobedReceiverCount.Add(-1)
		}
		return nil, st, 0
	}

	v = r.sequenceTrackers[at].record(st.seq)
	switch v {
	case arrivedTwice:
		r.run.duplicateCount.Add(1)
	case arrivedLate:
		r.run.outOfOrderCount.Add(1)
	}
	return s, st, v
}

// recordLatency records the latency of a message that was due at the given time.
func (r *receiver) recordLatency(at int64) {
	now := r.run.elapsedNanos()
	r.run.lastArrivalNanos.Store(now)
	if !r.run.isInMeasuredPeriod(at) {
		return
	}

	r.run.receivedInMeasuredPeriod.Add(1)
	r.bufferedLatencies = append(r.bufferedLatencies, now-at)
	if len(r.bufferedLatencies) == maxBufferedLatencies {
		r.flushLatencies()
	}
}

func (r *receiver) flushLatencies() {
	if len(r.bufferedLatencies) > 0 {
		r.run.latency.add(r.bufferedLatencies...)
		r.bufferedLatencies = r.bufferedLatencies[:0]
	}
}
