package reload

import (
	"cmp"
	"fmt"
	"slices"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
)

// historyWarnings describes the histories that lose events when one configuration replaces another.
func historyWarnings(before, after []config.History) (warnings []string) {
	const remedy = "If that is a mistake, correct it and reload. For a durable realm, " +
		"then pass the store that was set aside in the data directory to kleeblatt restore"

	for _, old := range before {
		i := slices.IndexFunc(after, func(h config.History) bool { return isSameHistory(old, h) })

		var effect string
		switch {
		case i < 0:
			effect = "was removed, so its events are discarded unless another entry covers their topic"
		case hasShrunk(old, after[i]):
			effect = "has a lower limit, so the events beyond it are discarded"
		default:
			continue
		}
		warnings = append(warnings,
			fmt.Sprintf("the history of %q in realm %s %s. %s", old.Topic, old.Realm, effect, remedy))
	}
	return warnings
}

func isSameHistory(a, b config.History) bool {
	isSameKind := (a.PerTopic == 0) == (b.PerTopic == 0)
	return isSameKind && a.Realm == b.Realm && a.Match == b.Match && a.Topic == b.Topic
}

func hasShrunk(before, after config.History) bool {
	expiresSooner := after.MaxAge != 0 && (before.MaxAge == 0 || after.MaxAge < before.MaxAge)
	return expiresSooner || maxEvents(after) < maxEvents(before) || maxBytes(after) < maxBytes(before)
}

func maxEvents(h config.History) int { return cmp.Or(h.PerTopic, h.Events, route.DefaultHistoryEvents) }

func maxBytes(h config.History) int { return cmp.Or(h.Bytes, route.DefaultHistoryBytes) }
