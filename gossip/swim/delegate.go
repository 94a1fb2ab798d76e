package swim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// pingDelegate adds the local incarnation, the membership checksum and the table digest to probe
// responses:
//
//	version octet | epoch, 8 octets | nonce, 8 octets | checksum, 8 octets | digest
type pingDelegate struct{ swim *Swim }

const (
	probeAckFormatVersion = 2
	probeAckHeaderBytes   = 25
)

func (p pingDelegate) AckPayload() []byte {
	p.swim.mu.Lock()
	incarnation := p.swim.localTags.Incarnation
	checksum := p.swim.memberChecksum()
	p.swim.mu.Unlock()

	var digest []byte
	if p.swim.cfg.Digest != nil {
		digest = p.swim.cfg.Digest()
	}
	if len(digest) > DigestMax {
		digest = nil // a truncated digest would be wrong
	}

	return appendProbeAck(make([]byte, 0, probeAckHeaderBytes+len(digest)), incarnation, checksum, digest)
}

func appendProbeAck(dst []byte, incarnation Incarnation, checksum uint64, digest []byte) []byte {
	dst = append(dst, probeAckFormatVersion)
	dst = binary.BigEndian.AppendUint64(dst, incarnation.Epoch)
	dst = binary.BigEndian.AppendUint64(dst, incarnation.Nonce)
	dst = binary.BigEndian.AppendUint64(dst, checksum)
	return append(dst, digest...)
}

func parseProbeAck(b []byte) (incarnation Incarnation, checksum uint64, digest []byte, ok bool) {
	if len(b) < probeAckHeaderBytes || len(b) > probeAckHeaderBytes+DigestMax || b[0] != probeAckFormatVersion {
		return Incarnation{}, 0, nil, false
	}

	incarnation = Incarnation{Epoch: binary.BigEndian.Uint64(b[1:]), Nonce: binary.BigEndian.Uint64(b[9:])}
	checksum = binary.BigEndian.Uint64(b[17:])
	return incarnation, checksum, b[probeAckHeaderBytes:], true
}

// NotifyPingComplete handles a probe response. It runs on memberlist's probe goroutine.
func (p pingDelegate) NotifyPingComplete(other *memberlist.Node, rtt time.Duration, payload []byte) {
	incarnation, checksum, digest, ok := parseProbeAck(payload)
	if !ok || !ValidName(other.Name) {
		return
	}

	p.swim.onProbeResponse(other.Name, incarnation, checksum)
	p.swim.mailbox.put(Event{
		Kind: EvProbe, Name: other.Name, Incarnation: incarnation, RTT: rtt,
		Digest: bytes.Clone(digest), // payload points into memberlist's packet buffer
	})
}

// onProbeResponse compares the responding incarnation with the known one, and the member's
// membership checksum with the local one. A process that restarts before its failure is detected
// responds in place of its predecessor. If that process has no seeds, it knows no other node, so
// the rejoin goroutine has to contact it.
func (s *Swim) onProbeResponse(name string, incarnation Incarnation, checksum uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.compareChecksum(name, checksum)
	m := s.members[name]
	if m == nil {
		return
	}

	s.confirmOlderIncarnation(name, m, incarnation)
	s.recordResponse(name)
	m.incarnationMismatch = m.tags.Incarnation != incarnation
	if m.incarnationMismatch {
		signalChannel(s.rejoinSignal)
	}
}

// mergeDelegate filters the members that peers report: the whole member list before a join, and
// each individual alive message. An alive message arrives while memberlist holds its lock, so any
// conflict that it reveals is only recorded, and resolved later.
type mergeDelegate struct{ swim *Swim }

// NotifyAlive filters one alive message, or one entry of a member list that is being merged.
func (m mergeDelegate) NotifyAlive(node *memberlist.Node) error {
	p, ok := parseNode(node)
	if !ok {
		return fmt.Errorf("%q is refused: %w", node.Name, errInvalidTags)
	}

	if err := m.swim.checkOrigin(p); err != nil {
		return err
	}
	if !m.swim.acceptAliveReport(p.name, p.tags, p.addr) {
		return errForeignCluster
	}
	return nil
}

// NotifyMerge filters the member list of a join. memberlist does not call it for its periodic
// exchanges.
//
// It rejects a node with invalid tags only if that is the only entry. Otherwise the list is merged
// and NotifyAlive rejects that node, so that one bad entry does not prevent all joins.
func (m mergeDelegate) NotifyMerge(nodes []*memberlist.Node) error {
	var list []listedProcess
	for _, node := range nodes {
		if p, ok := parseNode(node); ok {
			list = append(list, p)
		} else if len(nodes) == 1 {
			return fmt.Errorf("%q is refused: %w", node.Name, errInvalidTags)
		}
	}

	if len(nodes) > 1 {
		if err := m.swim.checkMemberList(list); err != nil {
			return err
		}
		if m.swim.mayBeForeign(list) {
			return errContestedNames
		}
	}

	for _, p := range list {
		isAccepted := m.swim.acceptAliveReport(p.name, p.tags, p.addr)
		if !isAccepted && len(nodes) == 1 {
			return errForeignCluster
		}
	}

	m.swim.acceptOrigins(list)
	return nil
}

// acceptAliveReport records a report that a process with this name is alive, and checks it for name
// conflicts. It returns false if the process belongs to another cluster.
func (s *Swim) acceptAliveReport(name string, t tags, addr netip.AddrPort) bool {
	if name != s.cfg.Name {
		s.peerAliveReportCount.Add(1)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.recordTwinMention(name, t)
	switch {
	case s.isForeignProcess(t.initialIncarnation):
		return false
	case name == s.cfg.Name:
		s.recordOwnNameConflict(t, addr)
	default:
		s.recordDuplicateName(name, t, addr)
	}
	return true
}

// conflictingProcess is another process with a conflicting name, or the stale record of one.
type conflictingProcess struct {
	tags tags
	addr netip.AddrPort
	// This flag is set once the name conflict is resolved, so that the process need not be pinged
	// again.
	conflictResolved bool
	// an EvGhost, which reports this other incarnation of the local name, waits until the process
	// has been pinged
	otherIncarnationEventDue bool
}

// maxConflictingProcesses limits the number of processes with conflicting names that are tracked.
// More would indicate widespread misconfiguration of names, or an attacker who has the cluster key.
const maxConflictingProcesses = 16

// recordOwnNameConflict records a report of a process that has the local node's name, unless it is
// this process. The caller must hold s.mu.
func (s *Swim) recordOwnNameConflict(t tags, addr netip.AddrPort) {
	if t.initialIncarnation == s.localTags.initialIncarnation {
		return
	}

	r, known := s.ownNameConflicts[t.initialIncarnation]
	if !known && len(s.ownNameConflicts) >= maxConflictingProcesses && !s.evictResolvedConflict() {
		return
	}
	if t.hasJoined && !r.tags.hasJoined {
		r.conflictResolved = false // the process was expected to exit, but has joined
	}

	atOtherAddr := addr != s.advertisedAddr
	// A process that has not joined yet will exit, so this node need not raise its epoch because of
	// it.
	isUnjoinedNewcomer := atOtherAddr && s.localTags.hasJoined && !t.hasJoined
	hasChanged := !known || r.tags.Incarnation != t.Incarnation || (t.hasJoined && !r.tags.hasJoined)
	isNewInformation := !isUnjoinedNewcomer && hasChanged

	// If the other process has joined, it may belong to another cluster. The report of its
	// incarnation (EvGhost) is then postponed until resolveOwnNameConflicts has checked which
	// cluster it belongs to.
	mayBeForeign := atOtherAddr && s.localTags.hasJoined && t.hasJoined && !r.conflictResolved
	postponeEvent := mayBeForeign && (isNewInformation || r.otherIncarnationEventDue)
	if isNewInformation && !postponeEvent {
		s.mailbox.put(otherIncarnationEvent(t, addr))
	}

	if atOtherAddr {
		s.ownNameSeenElsewhere = true
	}

	if known && r.conflictResolved {
		return
	}
	s.ownNameConflicts[t.initialIncarnation] = conflictingProcess{
		tags:                     t,
		addr:                     addr,
		conflictResolved:         !atOtherAddr,
		otherIncarnationEventDue: postponeEvent,
	}
	if atOtherAddr {
		signalChannel(s.rejoinSignal)
	}
}

// evictResolvedConflict makes space in s.ownNameConflicts, which a supervisor fills by restarting
// the loser. It returns false if no conflict is resolved. The caller must hold s.mu.
func (s *Swim) evictResolvedConflict() bool {
	for process, r := range s.ownNameConflicts {
		if r.conflictResolved {
			delete(s.ownNameConflicts, process)
			return true
		}
	}
	return false
}

func otherIncarnationEvent(t tags, addr netip.AddrPort) Event {
	return Event{Kind: EvGhost, Incarnation: t.Incarnation, Addr: addr.String()}
}
