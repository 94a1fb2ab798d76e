package config

import (
	"fmt"
	"strconv"
	"strings"

	"kleeblatt/internal/wamp"
)

const (
	historyEventsMax = 1 << 20
	historyBytesMax  = 8 << 20 // an answer of a keeper fits a frame of the link
)

// parseHistory reads REALM,TOPIC and what may follow.
func parseHistory(v string) (h History, err error) {
	parts := strings.Split(v, ",")
	if len(parts) < 2 {
		return h, fmt.Errorf("%s is not a valid history: use REALM,TOPIC", quote(v))
	}
	h.Realm, h.Topic = parts[0], parts[1]
	for _, p := range parts[2:] {
		key, value, _ := strings.Cut(p, "=")
		switch key {
		case "match":
			var ok bool
			if h.Match, ok = wamp.ParseMatch([]byte(value)); !ok {
				return h, fmt.Errorf("match: %s is not one of exact, prefix, wildcard", quote(value))
			}
		case "events":
			if h.Events, err = strconv.Atoi(value); err != nil || h.Events < 1 || h.Events > historyEventsMax {
				return h, fmt.Errorf("events: %s is not a number from 1 to %d",
					quote(value), historyEventsMax)
			}
		case "bytes":
			n, bad := parseBytes(value)
			if h.Bytes = int(n); bad != nil || n < 1<<10 || n > historyBytesMax {
				return h, fmt.Errorf("bytes: %s is not a size from 1KiB to 8MiB", quote(value))
			}
		default:
			return h, fmt.Errorf("unknown history option %s: the topic can be followed by match=, events= and bytes=", quote(p))
		}
	}
	if !wamp.ValidURI([]byte(h.Topic), h.Match, false) {
		return h, fmt.Errorf("%s is not a valid topic for match=%s", quote(h.Topic), h.Match)
	}
	return h, nil
}

// historyRules looks for the realms of histories.
func (p *parser) historyRules() {
	served := map[string]bool{}
	for _, r := range p.config.Realms {
		served[r.Name] = !r.Template()
	}
	for i, h := range p.config.Histories {
		if h.Topic != "" && !served[h.Realm] {
			p.fail(p.where("history", i), "the history is for realm %s, which this node does not serve under that name", h.Realm)
		}
	}
}
