package config

import (
	"fmt"
	"strconv"

	"github.com/goccy/go-yaml/ast"
)

// SessionLimits are the limits for the sessions of a role or a realm. A zero field is unset. A
// role's limits override its realm's, which override the node's.
type SessionLimits struct {
	// Sessions limits the concurrent sessions on one node. In a realm's limits, it counts all
	// sessions of the realm. In a role's limits, it counts the sessions with that role in each
	// realm.
	Sessions                                         int
	Subscriptions, Registrations, Calls, Invocations int // the maximum number of each per session
	// MessageBytes is the maximum size of a message from a session.
	MessageBytes int
	Rate, Burst  int // the maximum messages per second from a session, and the allowed burst
	// MinReadRate is the bytes per second that a session must read for a live feed to wait for it,
	// or ReadRateAny or ReadRateNever.
	MinReadRate int `shared:"omitzero"`
}

// These values of min_read_rate have a special meaning. They equal those of package route.
const (
	ReadRateAny   = 1         // written as 0
	ReadRateNever = 1<<31 - 1 // written as never
)

// The range of the other values of min_read_rate.
const (
	lowestMinReadRate  = 64 << 10
	highestMinReadRate = 1 << 30
)

func parseMinReadRate(v string) (int, error) {
	if v == "never" {
		return ReadRateNever, nil
	}

	rate, err := parseBytes(trimPerSecond(v))
	if err == nil && rate == 0 {
		return ReadRateAny, nil
	}
	if err != nil || rate < lowestMinReadRate || rate > highestMinReadRate {
		return 0, fmt.Errorf(
			"%s is not a rate: use the bytes per second from %s to %s, 0 to wait for every reader, or never",
			quoteForError(v), formatBytes(lowestMinReadRate), formatBytes(highestMinReadRate))
	}
	return int(rate), nil
}

// formatLimit returns the value of a session limit as the configuration file has it.
func formatLimit(key string, value int) string {
	switch {
	case key == "min_read_rate" && value == ReadRateAny:
		return "0"
	case key == "min_read_rate" && value == ReadRateNever:
		return "never"
	}
	return strconv.Itoa(value)
}

var sessionLimitKeys = []string{
	"sessions", "subscriptions", "registrations", "calls", "invocations", "message", "rate", "burst", "min_read_rate",
}

// maxSessionLimitValue is the largest value that a count in SessionLimits may have. It equals the
// largest value of the setting limits.connections.
const maxSessionLimitValue = 1 << 24

// fieldByKey returns a pointer to the limit with the given key, or nil for an unknown key.
func (l *SessionLimits) fieldByKey(key string) *int {
	switch key {
	case "sessions":
		return &l.Sessions
	case "subscriptions":
		return &l.Subscriptions
	case "registrations":
		return &l.Registrations
	case "calls":
		return &l.Calls
	case "invocations":
		return &l.Invocations
	case "message":
		return &l.MessageBytes
	case "rate":
		return &l.Rate
	case "burst":
		return &l.Burst
	case "min_read_rate":
		return &l.MinReadRate
	}
	return nil
}

func (r *yamlReader) readSessionLimits(n ast.Node) (l SessionLimits) {
	earlierProblemCount := len(r.parser.problems)
	r.forEachKey(n, "limits", sessionLimitKeys, func(k string, at location, v ast.Node) {
		s := r.readString(k, at, v)
		if s == "" {
			return
		}

		if k == "message" {
			size, err := parseBytes(s)
			if err != nil || size < 512 || size > 16<<20 {
				r.parser.addProblem(at, "message: %s is not a size from 512B to 16MiB", quoteForError(s))
			}
			l.MessageBytes = int(size)
			return
		}

		if k == "min_read_rate" {
			rate, err := parseMinReadRate(s)
			if err != nil {
				r.parser.addProblem(at, "min_read_rate: %v", err)
			}
			l.MinReadRate = rate
			return
		}

		if k == "rate" {
			s = trimPerSecond(s)
		}
		count, err := strconv.Atoi(s)
		if err != nil || count < 1 || count > maxSessionLimitValue {
			r.parser.addProblem(at, "%s: %s is not a number from 1 to %d", k, quoteForError(s), maxSessionLimitValue)
		}
		*l.fieldByKey(k) = count
	})

	if l.Burst != 0 && l.Rate == 0 && len(r.parser.problems) == earlierProblemCount {
		r.parser.addProblem(r.locationOf(n), "burst requires rate")
	}
	return l
}
