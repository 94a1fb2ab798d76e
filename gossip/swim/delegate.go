package swim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

// pingDelegate carries our life, our view of the members and our table's digest in the answers to probes.
//
//	version octet | epoch, 8 octets | nonce, 8 octets | view, 8 octets | digest
type pingDelegate struct{ n *Swim }

const (
	ackVersion = 2
	ackHead    = 25
)

func (p pingDelegate) AckPayload() []byte {
	p.n.mu.Lock()
	life, view := p.n.tags.Life, p.n.view()
	p.n.mu.Unlock()
	var digest []byte
	if p.n.cfg.Digest != nil {
		digest = p.n.cfg.Digest()
	}
	if len(digest) > DigestMax {
		digest = nil // half a digest would be a wrong one
	}
	return appendAck(make([]byte, 0, ackHead+len(digest)), life, view, digest)
}

func appendAck(dst []byte, life Life, view uint64, digest []byte) []byte {
	dst = append(dst, ackVersion)
	dst = binary.BigEndian.AppendUint64(dst, life.Epoch)
	dst = binary.BigEndian.AppendUint64(dst, life.Nonce)
	dst = binary.BigEndian.AppendUint64(dst, view)
	return append(dst, digest...)
}

func parseAck(b []byte) (life Life, view uint64, digest []byte, ok bool) {
	if len(b) < ackHead || len(b) > ackHead+DigestMax || b[0] != ackVersion {
		return Life{}, 0, nil, false
	}
	return Life{binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint64(b[9:])}, binary.BigEndian.Uint64(b[17:]), b[ackHead:], true
}

// NotifyPingComplete is called on memberlist's prober.
func (p pingDelegate) NotifyPingComplete(other *memberlist.Node, rtt time.Duration, payload []byte) {
	life, view, digest, ok := parseAck(payload)
	if !ok || !ValidName(other.Name) {
		return
	}
	p.n.answered(other.Name, life, view)
	p.n.box.put(Event{
		Kind: EvProbe, Name: other.Name, Life: life, RTT: rtt,
		Digest: bytes.Clone(digest), // it lies in memberlist's packet
	})
}

// answered compares the life that answers with the one that we know, and its view of the members with ours.
// If a process restarts before its failure is noticed, it answers for its predecessor. Without seeds it knows
// no other node, so rejoin has to introduce us.
func (n *Swim) answered(name string, life Life, view uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.viewed(name, view)
	m := n.members[name]
	if m == nil {
		return
	}
	n.claimed(name, m, life)
	if m.stale = m.tags.Life != life; m.stale {
		poke(n.joinUp)
	}
}

// mergeDelegate sees the members that are offered to us: before a join the whole list of the other side, and
// each single one that is said to be alive (with memberlist's lock held, so it only notes).
type mergeDelegate struct{ n *Swim }

// NotifyAlive sees each message that says that a member is alive.
func (m mergeDelegate) NotifyAlive(node *memberlist.Node) error {
	return m.NotifyMerge([]*memberlist.Node{node})
}

// NotifyMerge refuses a node with invalid tags only if it is alone in the list. Otherwise the list is merged, and NotifyAlive
// refuses that node, so that one bad entry does not keep everybody from joining.
func (m mergeDelegate) NotifyMerge(nodes []*memberlist.Node) error {
	list := make([]*serf.Member, len(nodes))
	for i, node := range nodes {
		if len(node.Addr) != net.IPv4len && len(node.Addr) != net.IPv6len || len(node.Meta) > memberlist.MetaMaxSize {
			return fmt.Errorf("%q is refused: %w", node.Name, errTags)
		}
		list[i] = &serf.Member{Name: node.Name, Addr: node.Addr, Port: node.Port, Tags: decodeTags(node.Meta)}
		if node.State == memberlist.StateLeft {
			list[i].Status = serf.StatusLeft
		}
	}
	if len(list) > 1 {
		if err := m.n.examine(list); err != nil {
			return err
		}
	}
	for _, sm := range list {
		t, err := parseTags(sm.Tags)
		if err != nil || !ValidName(sm.Name) {
			if len(list) == 1 {
				return fmt.Errorf("%q is refused: %w", sm.Name, errTags)
			}
			continue
		}
		if !m.n.isNews(sm.Name, t, addrPort(sm.Addr, sm.Port)) && len(list) == 1 {
			return errForeign
		}
	}
	return nil
}

// isNews takes the word that a process of that name lives. It reports false where that is another cluster's.
func (n *Swim) isNews(name string, t tags, addr netip.AddrPort) bool {
	if name != n.cfg.Name {
		n.strangers.Add(1)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.isForeign(t.born):
		return false
	case name == n.cfg.Name:
		n.namesake(t, addr)
	default:
		n.double(name, t, addr)
	}
	return true
}

// rival is a process, or the memory of one, that has our name.
type rival struct {
	tags tags
	addr netip.AddrPort
	// settled: it was answered for; nothing more is to be found out.
	settled bool
	untold  bool // EvGhost has to be told when it is settled
}

// rivalsMax bounds the rivals: more means that names are given out wrongly on a large scale, or an attack
// with the cluster key.
const rivalsMax = 16

// namesake notes that the cluster knows our name under these tags. n.mu is held.
func (n *Swim) namesake(t tags, addr netip.AddrPort) {
	if t.born == n.tags.born {
		return
	}
	r, known := n.rivals[t.born]
	if !known && len(n.rivals) == rivalsMax {
		return
	}
	elsewhere := addr != n.self
	newcomer := elsewhere && n.tags.joined && !t.joined // it will end; its life is not taken for ours
	news := !newcomer && (!known || r.tags.Life != t.Life || t.joined && !r.tags.joined)
	// it may be another cluster's
	untold := elsewhere && n.tags.joined && t.joined && !r.settled && (news || r.untold)
	if news && !untold {
		n.box.put(ghost(t, addr))
	}
	if elsewhere {
		n.seen = true
	}
	if known && r.settled {
		return
	}
	n.rivals[t.born] = rival{tags: t, addr: addr, settled: !elsewhere, untold: untold}
	if elsewhere {
		poke(n.joinUp)
	}
}

func ghost(t tags, addr netip.AddrPort) Event {
	return Event{Kind: EvGhost, Life: t.Life, Addr: addr.String()}
}
