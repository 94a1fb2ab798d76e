package cluster

import (
	"maps"
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"

	"github.com/tinylib/msgp/msgp"
)

// Messages are routed to a failed peer until SWIM declares it dead, which takes several seconds. To
// alert operators sooner, a peer is reported as silent once its link has stayed suspect for
// missedChecksUntilSilent checks.
const (
	// missedChecksUntilSilent is the number of checks for which a link must stay suspect before its
	// peer is reported as silent. Together with the link's own timeout, that takes 1.5 s. By then a
	// broken connection has been replaced, and a process on a busy CPU has usually run again.
	missedChecksUntilSilent = 5
	// silenceCheckInterval is the time between those checks. Counting checks instead of measuring
	// time makes a pause of this node count as a single check, which matters because the peer's
	// data may still be unread after such a pause.
	silenceCheckInterval = int64(100 * time.Millisecond)
)

// peerSilence tracks how long the link to a routable peer has had no working connection.
type peerSilence struct {
	pathLostAt       int64 // when the link lost its connection; 0 while it has one
	silentCheckCount int
	nextCheckAt      int64 // when the next check is due; 0 if none is
}

func (s *peerSilence) isSilent() bool { return s.silentCheckCount >= missedChecksUntilSilent }

// isNearlySilent is true one check before isSilent. A move then takes that time for its round of
// redials (minority_redial.go).
func (s *peerSilence) isNearlySilent() bool { return s.silentCheckCount >= missedChecksUntilSilent-1 }

func (s *peerSilence) reset(now int64, suspect bool) {
	*s = peerSilence{}
	if suspect {
		s.pathLostAt = now
		s.nextCheckAt = now + silenceCheckInterval
	}
}

// tick reports whether the peer has just become silent.
func (s *peerSilence) tick(now int64) bool {
	if s.nextCheckAt == 0 || now < s.nextCheckAt {
		return false
	}

	s.silentCheckCount++
	s.nextCheckAt = now + silenceCheckInterval
	if s.isSilent() {
		s.nextCheckAt = 0
	}
	return s.isSilent()
}

// A link comes up if either of its two nodes can dial the other, so a working link does not prove
// that both advertised addresses are right. A SWIM probe does, because the response is sent to the
// advertised address of the probing node.
const (
	// These two values add up to the time within which a peer should have responded to a probe. A
	// node probes one member per second, in rounds with a random order, and up to four times more
	// slowly while probes fail.
	firstProbeBaseTimeout    = int64(6 * time.Second)
	firstProbeTimeoutPerPeer = int64(4 * time.Second)
	// maxProbedRoundTrip is the link's round-trip time beyond which the responses to probes may be
	// too late to be reported, so that their absence proves nothing.
	maxProbedRoundTrip = swim.ProbeTimeout * 9 / 10
	// rejoinGracePeriod is how long a failed peer that was never linked is expected to rejoin. An
	// unreachable node fails and rejoins every few seconds, and its alarm should stay on in
	// between.
	rejoinGracePeriod = int64(10 * time.Second)
)

// probeState records whether the current incarnation of a peer has ever responded to a SWIM probe
// or been linked. The parameter named linked in its methods is the peer's most recently linked
// incarnation.
type probeState struct {
	incarnation    gossip.Incarnation
	addr           string // the gossip address that the peer advertises
	firstSeenAt    int64
	declaredDeadAt int64 // when SWIM last declared the peer dead; 0 if it is alive or has left
	hasResponded   bool
	// responsesWithoutLink counts the responses to probes since the link was last up.
	responsesWithoutLink int
	// lastLinkedAddr is the address of the last earlier incarnation that was linked.
	lastLinkedAddr string
}

// applyMembershipEvent records a membership event. It resets the probe state if the event reports
// another incarnation or address.
func (p *probeState) applyMembershipEvent(e *swim.Event, linked gossip.Incarnation, now int64) {
	if incarnation := e.Incarnation; e.Alive && (incarnation != p.incarnation || e.Addr != p.addr) {
		if p.incarnation == linked {
			p.lastLinkedAddr = p.addr
		}
		*p = probeState{incarnation: incarnation, addr: e.Addr, firstSeenAt: now, lastLinkedAddr: p.lastLinkedAddr}
	}

	p.declaredDeadAt = 0
	if !e.Alive && !e.Left {
		p.declaredDeadAt = now
	}
}

// neverResponded reports whether the peer has responded to no SWIM probe, although there was time
// for several probes.
func (p *probeState) neverResponded(now int64, peers int) bool {
	return p.addr != "" && !p.hasResponded &&
		now-p.firstSeenAt > firstProbeBaseTimeout+firstProbeTimeoutPerPeer*int64(peers)
}

// respondsWithoutLink reports whether the peer runs and is reachable, although its link is not up.
// A single response may have been on its way when the peer failed, or precede the first dial.
func (p *probeState) respondsWithoutLink() bool { return p.responsesWithoutLink >= 2 }

func (p *probeState) neverLinked(linked gossip.Incarnation) bool {
	return p.addr != "" && linked != p.incarnation
}

// addressNeverLinked reports whether no incarnation of the peer has been linked while it advertised
// its current address.
func (p *probeState) addressNeverLinked(linked gossip.Incarnation) bool {
	return p.neverLinked(linked) && p.addr != p.lastLinkedAddr
}

// mayRejoin reports whether the peer has just failed without ever being linked.
func (p *probeState) mayRejoin(linked gossip.Incarnation, now int64) bool {
	return p.neverLinked(linked) && p.declaredDeadAt != 0 && now-p.declaredDeadAt < rejoinGracePeriod
}

const (
	// settingsRecheckInterval is how long to wait before comparing settings again with a peer whose
	// settings matched. Each comparison is a request, which keeps the link from becoming idle.
	settingsRecheckInterval = int64(time.Minute)
	// maxSettingsPerResponse is the largest number of settings that a peer's response may contain.
	// It leaves space for later versions to add more.
	maxSettingsPerResponse = 256
	// clockAheadReportThreshold is how far a peer's clock must be ahead of this node's to be
	// reported. The measurement includes the time that the request takes.
	clockAheadReportThreshold = time.Minute
)

// peerClockAndSettings records how a peer's clock and settings differ from this node's.
type peerClockAndSettings struct {
	// how far the peer's clock is ahead; 0 if that is less than clockAheadReportThreshold
	clockAhead        time.Duration
	differingSettings []string
	// lastMatchedAt is when a comparison last found equal clocks and settings. It is 0 if they
	// differ, or if the result is unknown.
	lastMatchedAt int64
}

// CompareSettings compares this node's clock and settings with those of the reachable peers. Unless
// the argument is true, it skips the peers whose clock is known, for settingsRecheckInterval after
// this node's start and after each match.
func (c *Cluster) CompareSettings(all bool) {
	now := c.Now()
	for p := range c.Peers {
		isDue := all || p.clockReportedBy != p.incarnation() ||
			now-p.clockAndSettings.lastMatchedAt >= settingsRecheckInterval
		if p.state != gossip.Reachable || !isDue {
			continue
		}
		p.requestClockAndSettings(func(response []byte) {
			p.clockAndSettings.compareWithLocal(response, c.host.SettingChecksums(), c.Now(), c.config.WallMillis())
		})
	}
}

func (c *Cluster) serveClockAndSettings(_ string, body []byte, respond func([]byte, bool)) {
	checksums := c.host.SettingChecksums()
	b := msgp.AppendMapHeader(msgp.AppendInt64(nil, c.config.WallMillis()), uint32(len(checksums)))
	for _, key := range slices.Sorted(maps.Keys(checksums)) {
		b = msgp.AppendUint64(msgp.AppendString(b, key), checksums[key])
	}
	respond(b, true)

	if len(body) > 0 {
		c.CompareSettings(true)
	}
}

// GatherSettings calls done with the setting checksums of this node and of each peer that responds,
// by node name and setting. It also makes every node compare its settings with its peers' again,
// because a node's last comparison may have run before those peers reloaded their configuration.
func (c *Cluster) GatherSettings(done func(checksums map[string]map[string]uint64)) {
	all := map[string]map[string]uint64{c.config.Name: c.host.SettingChecksums()}
	c.CompareSettings(true)

	request := peer.Request{Kind: wire.RequestSettingsChecksums, Body: []byte{1}, To: peer.SelectAll}
	request.GatherByName(c, func(name string, response []byte, _ error) {
		if _, checksums := parseChecksums(response); checksums != nil {
			all[name] = checksums
		}
	}, func() { done(all) })
}

// parseChecksums decodes the response to wire.RequestSettingsChecksums. checksums is nil if the
// response is malformed.
func parseChecksums(response []byte) (wall int64, checksums map[string]uint64) {
	wall, b, err := msgp.ReadInt64Bytes(response)
	if err != nil {
		return 0, nil
	}
	n, b, err := msgp.ReadMapHeaderBytes(b)
	if err != nil || n > maxSettingsPerResponse {
		return 0, nil
	}

	checksums = map[string]uint64{}
	for range n {
		var key string
		key, b, err = msgp.ReadStringBytes(b)
		if err != nil {
			return 0, nil
		}
		checksums[key], b, err = msgp.ReadUint64Bytes(b)
		if err != nil {
			return 0, nil
		}
	}
	return wall, checksums
}

// compareWithLocal compares a peer's response with this node's settings and wall clock. An
// unreadable response leaves s unchanged.
func (s *peerClockAndSettings) compareWithLocal(response []byte, own map[string]uint64, now, wall int64) {
	peerWall, checksums := parseChecksums(response)
	if checksums == nil {
		return
	}

	s.lastMatchedAt = now
	var differs []string
	for key, checksum := range checksums {
		if ours, known := own[key]; known && ours != checksum {
			differs = append(differs, key)
		}
	}
	slices.Sort(differs)
	s.differingSettings = differs

	s.clockAhead = 0
	if by := millisToDuration(peerWall - wall); by >= clockAheadReportThreshold {
		s.clockAhead = by
	}
	if s.clockAhead > 0 || len(differs) > 0 {
		s.lastMatchedAt = 0 // compare again at the next opportunity, because an operator may fix the difference soon
	}
}
