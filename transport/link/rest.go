package link

// stopped is the fault of a connection that is given up unread.
const stopped = "this process was suspended for too long"

// A link over which nothing has gone for a while is at rest: each end beats every two seconds, and asks for an
// answer, which comes at once. With the first frame to send the link is at full rate again, and a heartbeat that
// asks leaves with that frame. So a peer that is silent is found out as soon after a call as on a busy link.

// restVersion is the first protocol version whose speakers answer heartbeats that ask. With a node of version
// 0.1 both ends always beat at full rate.
const restVersion = 2

func (m *Machine) rests() bool { return m.cur != nil && m.cur.version >= restVersion }

// notice looks at each heartbeat whether anything has moved since the last one. Records and calls are counted
// already, so frames pay nothing for it.
func (m *Machine) notice(now int64) {
	var records, calls uint64
	waiting := false
	for i := range m.send {
		out, in := &m.send[i], &m.recv[i]
		records += out.next + in.next
		calls += out.finals[LostCall] + in.done[LostCall]
		waiting = waiting || out.acked < out.next
	}
	if records != m.records || waiting {
		m.records, m.movedAt = records, now
	}
	if calls != m.callsSeen {
		m.callsSeen, m.calls = calls, true
	}
}

// pace plans the next heartbeat. One of the two ends is a little faster, so that the other answers and does not ask
// at the same time. All links of a node whose turn it is to ask do so in the same turn of its loop.
func (m *Machine) pace(now int64) {
	asks := m.cfg.Self < m.cfg.Peer
	m.resting = m.rests() && m.state == Up && !m.calls && now-m.movedAt >= int64(restAfter)
	switch {
	case m.resting && asks:
		m.beatAt = (now + int64(restEvery+beatEvery)) / int64(restEvery) * int64(restEvery)
	case m.resting:
		m.beatAt = now + int64(restEvery+2*beatEvery)
	case asks && m.rests():
		m.beatAt = now + int64(beatEvery-beatEvery/8)
	default:
		m.beatAt = now + int64(beatEvery)
	}
}

// rouses says that a heartbeat has to leave with the frames that are about to: the peer may be at rest.
func (m *Machine) rouses(now int64) bool { return now-m.movedAt >= int64(restAfter)/2 && m.rests() }

// askCalls asks whether calls are under way, when nothing has moved for a while but there have been some: one
// that takes long must not wait for a node that is cut off.
func (m *Machine) askCalls(now int64, out []Effect) []Effect {
	if !m.calls || now-m.movedAt < int64(restAfter) || now-m.callsAsked < int64(restAfter) || !m.rests() {
		return out
	}
	m.callsAsked = now
	return append(out, Effect{Kind: FxCalls})
}

// overslept says that a heartbeat lay unread for so long that its sender has given up what came with it. On a
// busy link late finds that out, by our own timers. At rest there are none for seconds. So the two clocks tell:
// ahead is how far ours is ahead of the peer's, with the least delay on the way, and follows slowly.
func (m *Machine) overslept(now int64, v *beat) bool {
	ahead := now - v.ping
	if m.ping == 0 || ahead < m.ahead {
		m.ahead = ahead
	}
	delay := ahead - m.ahead
	m.ahead += delay / 8
	if !m.resting || delay <= int64(lateMin) {
		return false
	}
	m.rttFrom = now
	return v.asks && delay >= m.deadTime()+int64(m.cfg.CallGrace-beatEvery)
}

// silentSince is from when on the peer should have been heard, 0 if it need not have been. A peer that is not
// asked at rest owes nothing.
func (m *Machine) silentSince() int64 {
	switch {
	case !m.rests():
		return m.heard
	case m.asked == 0 || m.asked < m.heard:
		return 0
	case m.asked-m.heard > int64(2*beatEvery):
		return m.asked
	}
	return m.heard
}

// silentUntil is when a silent peer becomes suspect, 0 if it owes nothing.
func (m *Machine) silentUntil() int64 {
	if since := m.silentSince(); since != 0 {
		return since + m.deadTime()
	}
	return 0
}

// owed notes a heartbeat that the peer has to tell of.
func (m *Machine) owed(now int64) {
	if m.asked == 0 {
		m.asked = now
	}
	m.askedLast = now
}

// told notes the newest of our heartbeats that the peer has told of.
func (m *Machine) told(echo int64) {
	switch {
	case m.asked == 0 || echo < m.asked:
	case echo >= m.askedLast:
		m.asked = 0
	default:
		m.asked = min(echo+int64(beatEvery), m.askedLast)
	}
}
