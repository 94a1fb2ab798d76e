//go:build !slim

package admin

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/ops/alarm"
)

// statusPageData is this node's current view of the cluster, as the status page shows it. Durations
// are formatted on the node, so that they do not depend on the browser's clock.
type statusPageData struct {
	Node          string         `json:"node"`
	Version       string         `json:"version"`
	Uptime        string         `json:"uptime"`
	AcceptsTokens bool           `json:"token"`   // the port accepts admin tokens
	Guarded       bool           `json:"-"`       // the page must ask for a token before it can show anything
	HasZones      bool           `json:"-"`       // some node has a zone
	Grade         string         `json:"grade"`   // the node's overall health: critical, warning or healthGradeNoAlarms
	Summary       string         `json:"summary"` // a few sentences on the cluster's health
	About         string         `json:"about"`   // a sentence on this node's readiness
	Alarms        []pageAlarm    `json:"alarms"`
	Obstacles     []pageObstacle `json:"obstacles,omitempty"`
	Nodes         []pageNode     `json:"nodes"` // all nodes including this one, sorted by name
	Plugins       []pagePlugin   `json:"plugins"`
}

// healthGradeNoAlarms is the value of statusPageData.Grade for a ready node without alarms. The
// page shows it in a neutral colour, and turns green only after it has also found no problem in the
// traffic statistics.
const healthGradeNoAlarms = "idle"

type pageAlarm struct {
	alarm.Alarm
	Lasts string `json:"lasts"` // how long the alarm's condition has lasted, formatted for display
}

// pageObstacle is a reason not to stop any node of the cluster.
type pageObstacle struct {
	Text   string `json:"text"`
	Remedy string `json:"remedy"`
}

// pageObstaclesTimeout is how long a silent peer may delay an update of the page.
const pageObstaclesTimeout = 200 * time.Millisecond

// pageNode describes a node, and this node's link to it, for the status page.
type pageNode struct {
	Name  string `json:"name"`
	Zone  string `json:"zone,omitempty"`
	State string `json:"state"` // a state from nodeStates, or "self"
	Label string `json:"label"` // the state for display
	Lasts string `json:"lasts"` // how long the node has been in its state, or "" if that is unknown
	// SuggestForget is true if the node is unreachable, has crashed, or is absent and may hold
	// events of per-topic histories. The page then suggests the command "kleeblatt forget".
	SuggestForget     bool     `json:"missed"`
	Sessions          int      `json:"sessions"` // the number of sessions that the node last reported
	UnlinkedPeers     []string `json:"apart"`    // the nodes to which this peer reports no direct link
	Link              string   `json:"link"`     // the link's transport, as in Member.Link; "" for this node
	Via               string   `json:"via"`      // the node that relays the link; "" for a direct link
	RTTus             int64    `json:"rtt_us"`   // the link's round-trip time, in microseconds
	MessagesPerSecond int      `json:"traffic"`  // client messages per second, in both directions
	// the messages for this peer that were discarded since this node started
	Lost uint64 `json:"lost"`
}

// pagePlugin counts the messages that a plugin has evaluated, by outcome.
type pagePlugin struct {
	Name                 string  `json:"name"`
	Evaluated            uint64  `json:"evaluated"`
	MeanEvaluationMicros float64 `json:"average_us"` // the average evaluation time per message, in microseconds
	Refused              uint64  `json:"refused"`
	Dropped              uint64  `json:"dropped"`
	Changed              uint64  `json:"changed"`
	Failed               uint64  `json:"failed"`
}

func pagePlugins(all []PluginCounters) []pagePlugin {
	out := []pagePlugin{}
	for i := range all {
		c := &all[i]
		average := float64(c.Time) / float64(time.Microsecond) / float64(max(c.Calls, 1))
		out = append(out, pagePlugin{c.Name, c.Calls, average, c.Refused, c.Dropped, c.Replaced, c.Failed})
	}
	return out
}

var nodeStates = [...]struct{ state, label string }{
	alarm.Reachable:   {"reached", "reachable"},
	alarm.Joining:     {"joining", "joining"},
	alarm.Unreachable: {"cut-off", "not responding"},
	alarm.Crashed:     {"crashed", "probably crashed"},
	alarm.Left:        {"left", "shut down"},
	alarm.Forgotten:   {"forgotten", "forgotten"},
	alarm.Unknown:     {"absent", "absent"},
}

// tokenRequiredPageData is the status page that a request without a token gets if other machines
// can reach the admin port.
var tokenRequiredPageData = statusPageData{
	Node: "kleeblatt", Guarded: true, Grade: string(alarm.Warning), Summary: "A token is required to view this node.",
}

// newStatusPageData combines the node's status with the message rates of its links.
func newStatusPageData(h *handler, check *ClusterCheck, meter *linkRateMeter) statusPageData {
	s := h.source.Status()
	summary, alarms := h.source.Alarms()

	p := statusPageData{
		Node: s.Node, Version: s.Release, AcceptsTokens: h.loadTokens != nil && h.operator != nil,
		Grade: healthGradeNoAlarms, Summary: summary, About: readinessSentence(&s), Alarms: []pageAlarm{},
		Nodes: []pageNode{
			{
				Name:          s.Node,
				Zone:          s.Zone,
				State:         "self",
				Label:         "this node",
				Sessions:      s.Sessions,
				UnlinkedPeers: []string{},
			},
		},
		Plugins: pagePlugins(s.Plugins), HasZones: s.hasZones(), Uptime: s.formatUptime(),
	}

	switch {
	case len(alarms) > 0: // the most urgent alarm comes first
		p.Grade = string(alarms[0].Severity)
	case !s.Ready:
		p.Grade = string(alarm.Warning)
	}

	for _, a := range alarms {
		p.Alarms = append(p.Alarms, pageAlarm{a, alarm.FormatDuration(check.At.Sub(a.Since))})
	}
	for _, f := range h.knownObstacles(pageObstaclesTimeout) {
		p.Obstacles = append(p.Obstacles, pageObstacle{f.Problem(), f.Remedy})
	}

	rates := meter.updateRates(check.At, s.Members)
	for _, n := range check.Nodes {
		isAbsentWithHistory := n.AbsentWithHistory && n.State != alarm.Reachable && n.State != alarm.Joining
		d := pageNode{
			Name: n.Name, State: nodeStates[n.State].state, Label: nodeStates[n.State].label,
			Sessions: n.Sessions, UnlinkedPeers: emptyIfNil(n.Apart), Link: "none", MessagesPerSecond: rates[n.Name],
			SuggestForget: n.State == alarm.Unreachable || n.State == alarm.Crashed || isAbsentWithHistory,
		}
		if n.State != alarm.Unknown {
			d.Lasts = alarm.FormatDuration(check.At.Sub(n.Since))
		}
		if i := slices.IndexFunc(s.Members, func(m Member) bool { return m.Name == n.Name }); i >= 0 {
			d.Zone = s.Members[i].Zone
			d.Link = s.Members[i].Link
			d.Via = s.Members[i].Via
			d.RTTus = s.Members[i].RTTus
			d.Lost = s.Members[i].LostFrames
		}
		p.Nodes = append(p.Nodes, d)
	}

	slices.SortFunc(p.Nodes, func(a, b pageNode) int { return cmp.Compare(a.Name, b.Name) })
	return p
}

// readinessSentence returns the node's readiness as a sentence.
func readinessSentence(s *Status) string {
	return "T" + DescribeReadiness(s.Ready, strings.Join(s.Reasons, ", "))[1:] + "."
}

// linkRateMeter computes the links' message rates from their counters.
type linkRateMeter struct {
	lastReadingAt    time.Time
	frameCountByPeer map[string]uint64
	ratesByPeer      map[string]int
}

const (
	// maxRateSampleInterval is the longest time between two readings of the link counters from
	// which a rate is still computed.
	maxRateSampleInterval = 10 * time.Second
	// minRateSampleInterval is the shortest time between two readings from which a new rate is
	// computed. Readings in quick succession, which follow a change in the cluster, would give
	// noisy rates.
	minRateSampleInterval = maxRateSampleInterval / 20
)

// updateRates records a reading of the link counters, and returns the client messages per second on
// each link since the previous reading, by peer name. The result is empty if the previous reading
// is older than maxRateSampleInterval.
func (m *linkRateMeter) updateRates(now time.Time, peers []Member) map[string]int {
	interval := now.Sub(m.lastReadingAt)
	if interval < minRateSampleInterval {
		return m.ratesByPeer
	}

	rates := map[string]int{}
	frames := map[string]uint64{}
	for _, p := range peers {
		frames[p.Name] = p.Frames
		before, known := m.frameCountByPeer[p.Name]
		if known && p.Frames > before && interval <= maxRateSampleInterval {
			rates[p.Name] = int(math.Ceil(float64(p.Frames-before) / interval.Seconds()))
		}
	}

	m.lastReadingAt = now
	m.frameCountByPeer = frames
	m.ratesByPeer = rates
	return rates
}
