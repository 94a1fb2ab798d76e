package gossip

import (
	"kleeblatt/crdt"
)

// Anti-entropy: what got lost on the way is found by comparing digests with each linked peer, and with whom
// SWIM probes.

// maybeCompare sends the root of our digest to all linked peers when it is time, unless their links do.
func (m *Machine) maybeCompare() {
	if m.cfg.Told || m.now < m.compareAt {
		return
	}
	m.compareAt = m.jittered()
	var b []byte
	for _, n := range m.order {
		if !n.path() {
			continue
		}
		if b == nil {
			b = appendDigest(nil, m.DigestRoot())
		}
		m.send(n, b)
	}
}

// jittered is the time of the next comparison: nodes that were started together drift apart.
func (m *Machine) jittered() int64 {
	every := int64(m.cfg.CompareEvery)
	return m.now + every - every/8 + int64(m.cfg.Rand()%uint64(every/4+1))
}

// onRoot compares a peer's root with ours. If they differ, we tell the peer all our heads, so that it finds
// what it lacks. The peer does the same for us.
func (m *Machine) onRoot(n *node, root crdt.Hash) {
	if root == m.DigestRoot() {
		return
	}
	if m.now >= n.headsAt {
		m.sendAllHeads(n)
	}
}

// smallCluster is the number of peers up to which each gets all heads twice per CompareEvery while the roots differ.
const smallCluster = 8

// headsInterval returns the least time between two lists of all heads to one peer. It grows with the cluster, so that a link carries the
// same number of heads per second in a cluster of any size. Any one peer's list is enough to reveal a missing change.
func (m *Machine) headsInterval() int64 {
	return int64(m.cfg.CompareEvery) / 2 * int64(max(len(m.order), smallCluster)) / smallCluster
}

// greet sends the first heads on a new link. In a large cluster, those are only the ones that the roots cannot reveal. The others follow
// at a random time if the roots still differ.
func (m *Machine) greet(n *node) {
	if len(m.order) <= smallCluster {
		m.sendAllHeads(n)
		return
	}
	n.headsAt = m.now + int64(m.cfg.Rand()%uint64(m.headsInterval()+1))
	m.sendHeads(n, func(o *node) bool { return o == n || !o.shown() && (o.retired || o.headLine().Version > 0) })
}

func (m *Machine) sendAllHeads(n *node) {
	n.headsAt = m.now + m.headsInterval()
	m.sendHeads(n, func(*node) bool { return true })
}

// onProbeDigest takes the digest that came with the answer to a probe. It comes by datagrams and may be late:
// what cannot be read is dropped, and what is old is no news.
func (m *Machine) onProbeDigest(name string, b []byte) {
	root, heads, err := parseProbeDigest(b)
	if err != nil || name == m.cfg.Name {
		return
	}
	for i := range heads {
		m.onHead(name, &heads[i], false)
	}
	if n := m.nodes[name]; n != nil && n.path() {
		m.onRoot(n, root)
	}
}

// sendHeads tells a peer the versions of the local part and of the selected others.
func (m *Machine) sendHeads(n *node, selected func(*node) bool) {
	heads := []head{m.ownHead()}
	size := 0
	for _, o := range m.order {
		if o.life.IsZero() || !selected(o) {
			continue
		}
		if size += len(o.name) + headerBytes - NameBytesMax; size > m.payloadBytes() {
			m.send(n, appendHeads(nil, heads))
			heads, size = heads[:0], 0
		}
		h := o.headLine()
		if o == n {
			h.Version = max(h.Version, o.floor) // an owner with less than we remember has to take a higher epoch
		}
		heads = append(heads, h)
	}
	m.send(n, appendHeads(nil, heads))
}

// onNews takes the news, from anywhere, that an owner's part has reached a version.
func (m *Machine) onNews(owner string, life Life, version uint64) {
	if owner == m.cfg.Name {
		m.onRival(life, false, version)
		return
	}
	if o := m.nodes[owner]; o != nil && life == o.life && o.member() {
		m.want(o, version, "")
	}
}

// onHead takes a peer's word on how far a part is with it. An answer to a request may say that there is
// nothing newer.
func (m *Machine) onHead(from string, h *head, answer bool) {
	if h.Owner == m.cfg.Name {
		m.onRival(h.Life, h.buried, h.Version)
		return
	}
	if h.buried {
		m.onRetire(from, h.Owner, h.Life, h.Version)
		return
	}
	o := m.nodes[h.Owner]
	if o == nil || h.Life != o.life || !o.member() {
		return
	}
	switch v := o.part.Version(); {
	case h.Version > v:
		m.want(o, h.Version, from)
	case h.Version == v && h.Hash != o.part.Hash():
		m.disagree(o)
	case answer:
		m.nothingNewer(o, from)
	}
}
