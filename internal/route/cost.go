package route

import (
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// The memory of an entry besides its strings, on the node where it originates. TestBudgetsCoverMemory compares
// these with the heap.
const (
	interestBytes     = 384
	registrationBytes = 720
	keepBytes         = 256 // the element and the worker's records; the roster reports its own entry
	directoryBytes    = 256 // a session, a testament, or an element beside a registration
	// A wildcard pattern takes a trie node per component, up to a fixed depth.
	prefixBytes    = 160
	componentBytes = 176
	maxComponents  = 64
)

// entryCost estimates the memory of a table entry. The URI is held by the element and by the index.
func entryCost(fixed int, realm string, match wamp.Match, uri string) int {
	n := len(realm) + 2*len(uri)
	n += fixed + n/8 // the allocator rounds up
	switch match {
	case wamp.Prefix:
		n += prefixBytes + len(uri) // the radix tree has a copy
	case wamp.Wildcard:
		n += componentBytes * min(strings.Count(uri, ".")+1, maxComponents)
	}
	return n
}

// InterestCost estimates the memory of a subscription's table entry.
func InterestCost(realm string, match wamp.Match, topic string) int {
	return entryCost(interestBytes, realm, match, topic)
}

// KeepCost estimates the additional memory of a kept subscription.
func KeepCost(realm string, match wamp.Match, topic string) int {
	return entryCost(keepBytes, realm, match, topic)
}

// RegistrationCost estimates the memory of a registration's table entry.
func RegistrationCost(realm string, match wamp.Match, procedure string) int {
	return entryCost(registrationBytes, realm, match, procedure)
}

// DirectoryCost estimates the memory of directory elements with the given total length.
func DirectoryCost(elements, bytes int) int { return elements*directoryBytes + 2*bytes }

// ChargeElement accounts for an element of any node that is added to the tables, or removed. It opens the element's
// realm, which stays open while it has elements. Retained events have a budget of their own.
func (r *Realms) ChargeElement(element string, add bool) {
	if wire.IsRetained(element) || element == "" {
		return
	}
	e, _ := wire.ParseElement(element) // it returns the kind and realm even of a member, or of a later version's element
	cost := DirectoryCost(1, len(element))
	switch e.Kind {
	case wire.Interest:
		cost = InterestCost(e.Realm, e.Match, e.URI)
	case wire.Registration:
		cost = RegistrationCost(e.Realm, e.Match, e.URI)
	case wire.Presence:
		cost = MemberCost(len(element))
	case wire.Keep:
		cost = KeepCost(e.Realm, e.Match, e.URI)
	}
	if !add {
		cost = -cost
	}
	r.ChargeTablesByName(e.Realm, cost)
}
