package config

import "strings"

// removedOptions describes, by key, what a node now does regardless of each option that 0.12 had.
var removedOptions = map[string]string{
	"reload_keeps_grants": "a reload always ends the subscriptions, registrations and testaments that it forbids",
	"drain_closes_first":  "a draining node without peers always serves until its calls have ended",
	"failing_callee":      "roundrobin and random always prefer the callees that are not failing",
}

// reportIfRemoved reports a problem if name is a removed option, and then returns true. The name is
// a key, or a flag or variable without its prefix.
func (p *parser) reportIfRemoved(at location, name string) bool {
	key := strings.ReplaceAll(strings.ToLower(name), "-", "_")
	behavior, isRemoved := removedOptions[key]
	if isRemoved {
		p.addProblem(at, "the setting %s no longer exists, and %s: remove the setting", key, behavior)
	}
	return isRemoved
}
