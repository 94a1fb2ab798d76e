//go:build !slim

package admin

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"kleeblatt/internal/ops/alarm"
)

// Print writes the node's state, its alarms and a table of its peers as text.
func (s *Status) Print(out io.Writer) error {
	ready := "ready"
	if !s.Ready {
		ready = "not ready"
	}
	sessions := "1 session"
	if s.Sessions != 1 {
		sessions = fmt.Sprintf("%d sessions", s.Sessions)
	}
	fmt.Fprintf(out, "node %s: %s, %s, digest %s\n", s.Node, ready, sessions, s.Digest)
	fmt.Fprintf(out, "release %s, uptime %s\n\n", s.Release, s.formatUptime())

	fmt.Fprintf(out, "%s\n\n", s.Summary)
	if s.Postgres != nil {
		fmt.Fprintf(out, "postgres: %s\n\n", s.describePostgres())
	}
	for i, a := range s.Alarms {
		fmt.Fprintf(out, "%s since %s: %s\n", a.Severity, a.Since.Local().Format(time.DateTime), a.Text)
		// A remedy is printed once for consecutive alarms that share it.
		if i+1 == len(s.Alarms) || s.Alarms[i+1].Remedy != a.Remedy {
			fmt.Fprintf(out, "  %s\n\n", a.Remedy)
		}
	}

	setsByOwner := map[string]ORSetStatus{}
	for _, p := range s.Parts {
		setsByOwner[p.Owner] = p
	}

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	hasZones := s.hasZones()
	zoneCell := func(zone string) string {
		if !hasZones {
			return ""
		}
		return "\t" + cmp.Or(zone, "-")
	}

	fmt.Fprintln(w, "NODE\tSTATE\tLINK\tRTT\tENTRIES\tVERSION\tEPOCH"+zoneCell("ZONE"))
	printRow := func(name, zone, state, link, rtt string, epoch uint64) {
		entries := "-"
		version := "-"
		if p, ok := setsByOwner[name]; ok {
			entries = fmt.Sprint(p.Entries)
			version = fmt.Sprint(p.Version)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%d%s\n",
			name, state, link, rtt, entries, version, epoch, zoneCell(zone))
	}

	printRow(s.Node, s.Zone, "self", "-", "-", s.Epoch)
	for _, m := range s.Members {
		rtt := "-"
		if m.RTTus > 0 {
			rtt = (time.Duration(m.RTTus) * time.Microsecond).String()
		}
		printRow(m.Name, m.Zone, m.State, m.describeLink(), rtt, m.Epoch)
	}
	for _, name := range s.AbsentHistoryNodes {
		if !slices.ContainsFunc(s.Members, func(m Member) bool { return m.Name == name }) {
			fmt.Fprintf(w, "%s\tabsent\tnone\t-\t-\t-\t-%s\n", name, zoneCell(""))
		}
	}
	return w.Flush()
}

// describeLink returns the link's transport. For a relay, that does not imply the encryption.
func (m *Member) describeLink() string {
	if m.Link == "relay" && m.Encrypted {
		return "relay+tls"
	}
	return m.Link
}

func (s *Status) formatUptime() string {
	return alarm.FormatDuration(time.Duration(s.UptimeSeconds) * time.Second)
}

func (s *Status) describePostgres() string {
	p := s.Postgres
	relay := "no node relays"
	rows := "no row is waiting"
	if p.Node != "" {
		relay = "node " + p.Node + " relays"
	}
	if p.OldestRowSeconds > 0 {
		rows = fmt.Sprintf("the oldest row is %.1f s old", p.OldestRowSeconds)
	}
	state := fmt.Sprintf("%s, %s, %d held, %d refused", relay, rows, p.Held, p.Refused)

	switch {
	case p.Problem == "":
		return state
	case p.MaxHeld == 0: // no poll has succeeded
		return p.Problem
	}
	return p.Problem + "\n  at the last successful poll: " + state
}

// hasZones reports whether this node or a peer has a zone.
func (s *Status) hasZones() bool {
	return s.Zone != "" || slices.ContainsFunc(s.Members, func(m Member) bool { return m.Zone != "" })
}
