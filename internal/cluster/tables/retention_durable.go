package tables

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// Current returns the encoded elements of all retained events and tombstones in the realms for
// which want returns true.
func (ret *Retention) Current(want func(realm string) bool) []string {
	var elements []string
	for _, k := range ret.entryList {
		if want(k.realm.Name) {
			elements = append(elements, k.element)
		}
	}
	return elements
}

// RetainedKey returns the realm and the RetainedChange.Key of an element. ok is false if it is not
// a retained event or tombstone.
func RetainedKey(element string) (realm, key string, ok bool) {
	x, err := wire.ParseElement(element)
	if err != nil || x.Kind != wire.Retained {
		return "", "", false
	}
	e, err := decodeRetainedEvent(&x)
	if err != nil {
		return "", "", false
	}
	return x.Realm, e.Key(), true
}

// RetainedPublishTime returns the wall-clock time in milliseconds at which a retained event was
// published. ok is false for a tombstone or an invalid element.
func RetainedPublishTime(element string) (published int64, ok bool) {
	x, err := wire.ParseElement(element)
	if err != nil || x.Kind != wire.Retained {
		return 0, false
	}
	e, err := decodeRetainedEvent(&x)
	if err != nil || e.Void {
		return 0, false
	}
	published, _ = PublishAndExpiryTimes(new(route.Realm), e)
	return published, true
}

// Adopt immediately adds a retained event that was restored with Inherit to this node's set, so
// that it is replicated. It is used when no other node has the event.
func (ret *Retention) Adopt(element string, out []Effect) []Effect {
	k := ret.entries[ret.eventsByElement[element]]
	if k == nil || k.lostOwnerAt == 0 {
		return out
	}
	k.ownedLocally = true
	k.lostOwnerAt = 0
	return ret.proposeSetChange(true, k.element, out)
}

// RestartAdoption restarts the delay after which this node takes over the retained events in
// Retention.urgentUnownedEntries. The delay differs between nodes, so that only one of them takes
// each event. Without the restart, the delay could have passed on all nodes, and each would take
// every event.
func (ret *Retention) RestartAdoption(now int64) {
	for _, k := range ret.urgentUnownedEntries {
		if k.lostOwnerAt != 0 {
			k.lostOwnerAt = max(now, 1)
		}
	}
}

// Expired reports whether a retained event has expired or, for a tombstone, whether it is old
// enough to be dropped (see dropTimeOf).
func (ret *Retention) Expired(element string) bool {
	x, _ := wire.ParseElement(element)
	e, err := decodeRetainedEvent(&x)
	r := ret.realmFor(x.Realm, true)
	return err == nil && r != nil &&
		ret.isDueToExpire(&retainedEntry{expiresAt: expiryOrDropTimeOf(&retainedEntry{realm: r, event: e})})
}

// CountByRealm returns the number of events and tombstones of each realm that has any.
func (ret *Retention) CountByRealm() map[string]int {
	counts := map[string]int{}
	for _, k := range ret.entryList {
		counts[k.realm.Name]++
	}
	return counts
}
