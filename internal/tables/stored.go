package tables

import "kleeblatt/internal/wire"

// Current returns the elements of all events and tombstones in the realms for which want returns true.
func (t *Retention) Current(want func(realm string) bool) []string {
	var elements []string
	for _, k := range t.all {
		if want(k.realm.Name) {
			elements = append(elements, k.element)
		}
	}
	return elements
}

// RetainedKey returns the realm and the RetainedChange.Key of an element. ok is false if it is not a retained event or tombstone.
func RetainedKey(element string) (realm, key string, ok bool) {
	x, err := wire.ParseElement(element)
	if err != nil || x.Kind != wire.Retained {
		return "", "", false
	}
	e, err := retainedEvent(&x)
	if err != nil {
		return "", "", false
	}
	return x.Realm, e.Key(), true
}

// Adopt makes this node the carrier of an inherited element at once, because no other node knows it.
func (t *Retention) Adopt(element string, out []Effect) []Effect {
	k := t.kept[t.byItem[element]]
	if k == nil || k.orphan == 0 {
		return out
	}
	k.own, k.orphan = true, 0
	return t.propose(true, k.element, out)
}

// RestartAdoption treats the events that Tick has not seen yet as orphaned now. Otherwise all nodes that have waited with the same
// inherited events would take over all of them.
func (t *Retention) RestartAdoption(now int64) {
	for _, k := range t.urgent {
		if k.orphan != 0 {
			k.orphan = max(now, 1)
		}
	}
}
