package link

// resume aligns all lanes with what the peer told, and reports whether the peer has given something up.
func (m *Machine) resume(s *state) (peerLost bool) {
	before := m.stats.PeerLost
	for i := range s.lanes {
		told, in, out := &s.lanes[i], &m.recv[i], &m.send[i]
		if told.next < in.next || told.base > in.next { // it has forgotten us, or reset
			if told.base > in.next {
				m.stats.PeerLost += told.base - in.next
			}
			in.next = told.base
			in.abort()
			peerLost = true
		}
		in.acked = min(in.acked, in.next)
		if told.expect <= out.next { // else we know nothing of what it expects, and it resets
			out.ack(&m.pool, told.expect)
		}
		out.rewind()
		out.written = 0
		// What a lossy reset gave up may have arrived after all. Now that is known (machine.go, Stats.Lost).
		out.learn(told)
	}
	if m.stats.PeerLost > before {
		m.stats.Shortened++
	}
	return peerLost || s.resets != m.peer.resets
}

func (m *Machine) appendOurState(dst []byte) []byte {
	s := state{version: m.version, resets: m.resets}
	if m.stop {
		s.stopped = m.stopMask()
	}
	m.stopSent = m.stop
	for i := range s.lanes {
		in, out := &m.recv[i], &m.send[i]
		s.lanes[i] = laneState{base: out.acked, next: out.next, expect: in.next,
			done: in.done.all(), events: in.done[LostEvent], others: in.done[LostOther], kinds: true}
		in.acked = in.next
	}
	return appendState(dst, &s)
}

// meetLife takes the proven life of the peer. A new one begins all streams anew.
func (m *Machine) meetLife(life Life, out []Effect) []Effect {
	if life == m.peer.life {
		return out
	}
	if m.peer.life != (Life{}) {
		out = m.in.releaseAll(out)
		lost := m.dropAll()
		for i := range m.send {
			m.lostEarlier.add(&m.send[i].lost)
			m.send[i].reset()
			m.recv[i].reset()
		}
		out = append(out, Effect{Kind: FxLost, Lost: lost})
		out = m.unpauseAll(out)
	}
	m.peer.setLife(life)
	m.resetSinceUp = false
	return out
}
