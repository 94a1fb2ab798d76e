package scenario

import (
	"context"
	"slices"
	"strings"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/systems"
)

// settings describes the configuration of a run's nodes. Whatever the command does not set has its
// default.
func settings(s *systems.System, c *Cell) map[string]string {
	command := slices.Concat(s.Command, c.Spec().optionsFor(s))
	if c.Delay > 0 {
		command = append(command, s.Behind...)
	}
	all := map[string]string{"command": strings.Join(command, " ")}
	if s.Metrics == "" { // not a kleeblatt node
		return all
	}
	if defaults, err := config.Parse(nil); err == nil {
		all["directory"] = string(defaults.Directory)
	}
	if i := slices.Index(command, "--directory"); i >= 0 && i+1 < len(command) {
		all["directory"] = command[i+1]
	}
	return all
}

// recordLinks records the share of links that use TCP, as the nodes report it.
func (l *lab) recordLinks(ctx context.Context) {
	if !l.hasLinkMetrics() {
		return
	}
	links := 0
	overTCP := 0
	for i := range l.cell.Nodes {
		view, err := scrape.ParseView(l.cluster.Get(ctx, i, systems.AdminURL(l.cluster, "/cluster")))
		if err != nil {
			return
		}
		for _, m := range view.Members {
			links++
			if m.Link == "tcp" {
				overTCP++
			}
		}
	}
	l.figure("links over TCP", percent(overTCP, links), "%", links)
}

func percent(part, all int) float64 { return 100 * float64(part) / float64(max(all, 1)) }

// flag records a figure that is 1 or 0.
func (l *lab) flag(name string, set bool) { l.figure(name, oneIf(set), "", 1) }

func oneIf(set bool) float64 {
	if set {
		return 1
	}
	return 0
}
