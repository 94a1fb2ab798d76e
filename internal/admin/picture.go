//go:build !slim

package admin

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/alarm"
)

// picture is what the page shows of this moment. Its times are in words, so that no page has to compute with
// a clock of its own.
type picture struct {
	Node    string      `json:"node"`
	Version string      `json:"version"`
	Token   bool        `json:"token"`   // operators can act by a token
	Guarded bool        `json:"-"`       // the page is for somebody who has yet to show it
	Grade   string      `json:"grade"`   // critical, warning or well: how soon somebody has to look
	Summary string      `json:"summary"` // of the cluster
	About   string      `json:"about"`   // this node
	Alarms  []openAlarm `json:"alarms"`
	Nodes   []drawnNode `json:"nodes"` // this one, too, in order of their names

	Plugins []drawnPlugin `json:"plugins"`
}

type openAlarm struct {
	alarm.Alarm
	Lasts string `json:"lasts"`
}

// drawnNode is a node and the link that leads there.
type drawnNode struct {
	Name     string   `json:"name"`
	State    string   `json:"state"` // one of stands, for a style
	Says     string   `json:"says"`  // the same for people
	Lasts    string   `json:"lasts"`
	Sessions int      `json:"sessions"`
	Apart    []string `json:"apart"` // nodes that it does not reach directly
	Link     string   `json:"link"`  // Member.Link; "" for this node itself
	Via      string   `json:"via"`
	RTTus    int64    `json:"rtt_us"`
	Traffic  int      `json:"traffic"` // messages of clients in a second, both ways
	Lost     uint64   `json:"lost"`    // messages given up since the start
}

// drawnPlugin is what came of the messages that a plugin judged.
type drawnPlugin struct {
	Name    string `json:"name"`
	Judged  uint64 `json:"judged"`
	Takes   string `json:"takes"` // for a message, on average
	Refused uint64 `json:"refused"`
	Dropped uint64 `json:"dropped"`
	Changed uint64 `json:"changed"`
	Failed  uint64 `json:"failed"`
}

func drawPlugins(all []PluginCounters) []drawnPlugin {
	out := []drawnPlugin{}
	for i := range all {
		c := &all[i]
		takes := time.Duration(0)
		if c.Calls > 0 {
			takes = c.Time / time.Duration(c.Calls)
		}
		out = append(out, drawnPlugin{c.Name, c.Calls, fmt.Sprintf("%.1f µs", float64(takes)/1000), c.Refused, c.Dropped, c.Replaced, c.Failed})
	}
	return out
}

// stands are the words for how a node stands to this one.
var stands = [...]struct{ state, says string }{
	alarm.Reached:   {"reached", "reachable"},
	alarm.Joining:   {"joining", "joining"},
	alarm.CutOff:    {"cut-off", "not responding"},
	alarm.Crashed:   {"crashed", "process exited"},
	alarm.Left:      {"left", "shut down"},
	alarm.Forgotten: {"forgotten", "forgotten"},
}

// guarded is the page of a port that other machines reach: it is the same for everybody, and asks for the token.
var guarded = picture{
	Node: "kleeblatt", Guarded: true, Grade: string(alarm.Warning), Summary: "A token is required to view this node.",
}

// selfState is that of the node which serves the page.
const selfState = "self"

// traffic remembers what the links had carried, to tell how much that is in a second.
type traffic struct {
	at    time.Time
	links map[string]uint64
	told  map[string]int // the rates of then
}

const (
	// trafficSpan is the longest time over which an average tells something of now.
	trafficSpan = 10 * time.Second
	// trafficSpanMin is the shortest: a node that finds a change looks again at once.
	trafficSpanMin = trafficSpan / 20
)

// picture draws what the node says now.
func (t *traffic) picture(h *handler, look *Look) picture {
	s, c := h.src.Status(), h.src.Counters()
	summary, alarms := h.src.Alarms()
	p := picture{
		Node: s.Node, Version: c.Version, Token: h.tokens != nil && h.operator != nil,
		Grade: "well", Summary: summary, About: about(&s, c.DirectorySessions), Alarms: []openAlarm{},
		Nodes: []drawnNode{{Name: s.Node, State: selfState, Says: "this node", Sessions: s.Sessions, Apart: []string{}}},

		Plugins: drawPlugins(c.Plugins),
	}
	switch {
	case len(alarms) > 0: // the most urgent comes first
		p.Grade = string(alarms[0].Severity)
	case !s.Ready:
		p.Grade = string(alarm.Warning)
	}
	for _, a := range alarms {
		p.Alarms = append(p.Alarms, openAlarm{a, alarm.Duration(look.At.Sub(a.Since))})
	}
	rates := t.rates(look.At, c.Links)
	for _, n := range look.Nodes {
		d := drawnNode{
			Name: n.Name, State: stands[n.State].state, Says: stands[n.State].says, Lasts: alarm.Duration(look.At.Sub(n.Since)),
			Sessions: n.Sessions, Apart: orEmpty(n.Apart), Link: "none", Traffic: rates[n.Name],
		}
		if i := slices.IndexFunc(s.Members, func(m Member) bool { return m.Name == n.Name }); i >= 0 {
			d.Link, d.Via, d.RTTus = s.Members[i].Link, s.Members[i].Via, s.Members[i].RTTus
		}
		if i := slices.IndexFunc(c.Links, func(l LinkCounters) bool { return l.Node == n.Name }); i >= 0 {
			d.Lost = c.Links[i].Lost + c.Links[i].Dropped
		}
		p.Nodes = append(p.Nodes, d)
	}
	slices.SortFunc(p.Nodes, func(a, b drawnNode) int { return cmp.Compare(a.Name, b.Name) })
	return p
}

// about says whether the node takes clients, and how many it has.
func about(s *Status, all int) string {
	text := Readiness(s.Ready, strings.Join(s.Reasons, ", "))
	return fmt.Sprintf("T%s. It has %d of the cluster's %d sessions.", text[1:], s.Sessions, max(all, s.Sessions))
}

// rates are how many messages of clients each link has carried in a second since this was last asked for. After
// a long time there are none.
func (t *traffic) rates(now time.Time, links []LinkCounters) map[string]int {
	rates, carried := map[string]int{}, map[string]uint64{}
	span := now.Sub(t.at)
	if span < trafficSpanMin {
		return t.told
	}
	for i := range links {
		l := &links[i]
		sum := l.FramesOut + l.FramesIn
		carried[l.Node] = sum
		if before, known := t.links[l.Node]; known && sum > before && span <= trafficSpan {
			rates[l.Node] = int(math.Ceil(float64(sum-before) / span.Seconds()))
		}
	}
	t.at, t.links, t.told = now, carried, rates
	return rates
}
