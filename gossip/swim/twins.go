package swim

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// Twins are two running processes with the same name that have both joined. The later one exits
// when it learns of the other (conflict.go). memberlist does not pass on a second address for a
// name, so every node that sees both exchanges member lists with the one that it does not list.
// Twins that may belong to two clusters (foreign.go) keep running, and are only reported.

const (
	twinCheckInterval = 2 * time.Second
	// twinResponseTTL is how long twins are reported after both have responded. It covers lost
	// pings.
	twinResponseTTL = 3 * twinCheckInterval
	// twinContactTTL is how long twins are checked after gossip has last mentioned them. Two
	// clusters whose seeds are still wrong meet once per foreignClusterTTL.
	twinContactTTL = 5 * foreignClusterTTL / 2
)

// twinPair is a name conflict in which both processes were running.
type twinPair struct {
	nameConflict
	mayBeForeign bool
	mentionedAt  time.Time
	respondedAt  time.Time
}

// NameConflict describes two running nodes with the same name.
type NameConflict struct {
	Name      string
	Addr      string // the gossip address of the local node, or of the member that it accepts
	OtherAddr string // the gossip address of the other node
}

// NameConflicts returns up to 16 pairs of running nodes that have the same name, sorted by name. A
// conflict lasts if the two may belong to different clusters, because neither exits then.
func (s *Swim) NameConflicts() (list []NameConflict) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, name := range slices.Sorted(maps.Keys(s.twins)) {
		if p := s.twins[name]; time.Since(p.respondedAt) < twinResponseTTL {
			addr := cmp.Or(p.knownAddr, s.advertisedAddr)
			list = append(list, NameConflict{name, addr.String(), p.reportedProcess.addr.String()})
		}
	}
	return list
}

// recordTwins hands a conflict to checkTwinsLoop. The caller must hold s.mu.
func (s *Swim) recordTwins(c nameConflict, mayBeForeign bool) {
	p := s.twins[c.name]
	if p == nil {
		p = &twinPair{}
		s.twins[c.name] = p
	}
	p.nameConflict = c
	p.mayBeForeign = mayBeForeign
	p.mentionedAt = time.Now()

	if len(s.twins) > maxConflictingProcesses {
		oldest := slices.MinFunc(slices.Collect(maps.Values(s.twins)), func(a, b *twinPair) int {
			return a.mentionedAt.Compare(b.mentionedAt)
		})
		delete(s.twins, oldest.name)
	}
	signalChannel(s.twinSignal)
}

// recordTwinMention continues the checks of a process that gossip has reported again. The caller
// must hold s.mu.
func (s *Swim) recordTwinMention(name string, t tags) {
	if p := s.twins[name]; p != nil && p.reportedProcess.tags.initialIncarnation == t.initialIncarnation {
		p.mentionedAt = time.Now()
		signalChannel(s.twinSignal)
	}
}

// checkTwinsLoop checks the recently mentioned twins at every twinCheckInterval.
func (s *Swim) checkTwinsLoop() {
	for {
		select {
		case <-s.twinSignal:
		case <-s.ctx.Done():
			return
		}

		var checks sync.WaitGroup
		for _, p := range s.mentionedTwins() {
			checks.Go(func() { s.checkTwins(p) })
			signalChannel(s.twinSignal)
		}
		checks.Wait()

		if !sleep(twinCheckInterval, s.ctx.Done()) {
			return
		}
	}
}

func (s *Swim) mentionedTwins() (list []twinPair) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Once the reported process is the member, gossip mentions it for as long as it runs.
	maps.DeleteFunc(s.twins, func(name string, p *twinPair) bool {
		return s.isOwnProcess(name, p.reportedProcess.tags.initialIncarnation)
	})

	for _, p := range s.twins {
		if time.Since(p.mentionedAt) < twinContactTTL {
			list = append(list, *p)
		}
	}
	return list
}

// checkTwins records whether both twins still run, and notifies the reported one of the other. It
// sends no UDP ping, because that would carry gossip to another cluster.
func (s *Swim) checkTwins(p twinPair) {
	other := p.reportedProcess
	list, _ := s.readMemberList(other.addr)
	isOtherRunning := slices.ContainsFunc(list, func(listed listedProcess) bool {
		return listed.name == p.name && listed.isAlive &&
			listed.tags.initialIncarnation == other.tags.initialIncarnation
	})
	if !isOtherRunning || (!p.involvesLocalNode() && !s.respondsOverTCP(p.name, p.knownAddr)) {
		return
	}

	s.mu.Lock()
	if current := s.twins[p.name]; current != nil {
		current.respondedAt = time.Now()
	}
	// A node that has just returned may have met its twin before it knew its peers again.
	if p.mayBeForeign && p.involvesLocalNode() && s.hasSamePeers(list) {
		p.mayBeForeign = false
		delete(s.foreignProcesses, other.tags.initialIncarnation)
		delete(s.ownNameConflicts, other.tags.initialIncarnation)
	}
	s.mu.Unlock()

	if !p.mayBeForeign && !s.lostNameConflict.Load() {
		s.exchangeMemberLists(joinTarget{addr: other.addr})
	}
}

// hasSamePeers reports whether the reasons of detectForeignNameConflict no longer hold for the twin
// with this list: several peers belong to both, and no second name is duplicated. The caller must
// hold s.mu.
func (s *Swim) hasSamePeers(list []listedProcess) bool {
	shared := 0
	for _, p := range list {
		if p.isAlive && s.isOwnProcess(p.name, p.tags.initialIncarnation) {
			shared++
		}
	}

	contested, _ := s.contestedNames(list)
	return shared > 1 && len(contested) == 1 && time.Since(s.lastDuplicateNameAt) >= foreignClusterTTL
}
