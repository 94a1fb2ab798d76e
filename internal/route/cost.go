package route

import (
	"strings"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// These constants estimate the memory of a table entry, not counting its strings, on the node that
// created it. TestBudgetsCoverMemory compares them with the heap.
const (
	interestOverheadBytes     = 384
	registrationOverheadBytes = 720
	// keptSubscriptionOverheadBytes covers a kept subscription's element and the worker's records
	// of it. The event store accounts for its own entry separately.
	keptSubscriptionOverheadBytes = 256
	directoryEntryOverheadBytes   = 256 // one session, testament, or extra element of a registration
	// A prefix pattern takes one radix tree node. A wildcard pattern takes one trie node per URI
	// component, up to a fixed depth.
	prefixPatternOverheadBytes = 160
	bytesPerWildcardComponent  = 176
	maxChargedURIComponents    = 64
)

// These constants estimate the memory of a table entry that another node created. They are lower,
// because no local worker has records of such an entry. TestBudgetsCoverMemoryOfPeers compares them
// with the heap. A registration costs the same on all nodes.
const (
	peerInterestOverheadBytes         = 192
	peerKeptSubscriptionOverheadBytes = 48
	peerSessionOverheadBytes          = 112
	peerMemberOverheadBytes           = 80
)

// peerElementMemoryCost estimates the memory of another node's element of the given length. The
// length counts only once, because the indexes point into the element instead of copying its
// strings.
func peerElementMemoryCost(overheadBytes, length int) int { return overheadBytes + length + length/8 }

// tableEntryMemoryCost estimates the memory of a table entry. The URI counts twice, because the
// element and the index each hold a copy.
func tableEntryMemoryCost(overheadBytes int, realm string, match wamp.Match, uri string) int {
	n := len(realm) + 2*len(uri)
	n += overheadBytes + n/8 // an eighth is added because the allocator rounds sizes up
	switch match {
	case wamp.Prefix:
		n += prefixPatternOverheadBytes + len(uri) // the radix tree has its own copy of the URI
	case wamp.Wildcard:
		n += bytesPerWildcardComponent * min(strings.Count(uri, ".")+1, maxChargedURIComponents)
	}
	return n
}

// InterestCost estimates the memory of a subscription's table entry.
func InterestCost(realm string, match wamp.Match, topic string) int {
	return tableEntryMemoryCost(interestOverheadBytes, realm, match, topic)
}

// KeptSubscriptionCost estimates the additional memory of a kept subscription.
func KeptSubscriptionCost(realm string, match wamp.Match, topic string) int {
	return tableEntryMemoryCost(keptSubscriptionOverheadBytes, realm, match, topic)
}

// RegistrationCost estimates the memory of a registration's table entry.
func RegistrationCost(realm string, match wamp.Match, procedure string) int {
	return tableEntryMemoryCost(registrationOverheadBytes, realm, match, procedure)
}

// DirectoryCost estimates the memory of directory elements with the given total length.
func DirectoryCost(elements, bytes int) int { return elements*directoryEntryOverheadBytes + 2*bytes }

// ChargeElement updates the memory budget for an element that is added to the tables or removed
// from them. The local parameter is true if this node created the element. The method opens the
// element's realm, which stays open while it has elements. It ignores retained events, which have
// their own budget.
//
// It returns the difference between the charge on the element's own node and the charge on the
// other nodes.
func (r *Realms) ChargeElement(element string, add, local bool) (difference int) {
	if wire.IsRetained(element) || element == "" {
		return 0
	}

	// The error can be ignored. ParseElement returns the kind and realm even for an element that it
	// cannot fully parse, such as a wire.Member or one from a later release.
	e, _ := wire.ParseElement(element)
	localBytes, peerBytes := elementCost(&e, len(element))
	if !add {
		localBytes = -localBytes
		peerBytes = -peerBytes
	}

	if local {
		r.ChargeTablesByName(e.Realm, localBytes)
	} else {
		r.ChargeTablesByName(e.Realm, peerBytes)
	}
	return localBytes - peerBytes
}

// elementCost estimates the memory of an element on the node where it originates, and on the
// others.
func elementCost(e *wire.Element, length int) (localBytes, peerBytes int) {
	switch e.Kind {
	case wire.Interest:
		localBytes = InterestCost(e.Realm, e.Match, e.URI)
		peerBytes = peerElementMemoryCost(peerInterestOverheadBytes, length)
	case wire.KeptSubscription:
		localBytes = KeptSubscriptionCost(e.Realm, e.Match, e.URI)
		peerBytes = peerElementMemoryCost(peerKeptSubscriptionOverheadBytes, length)
	case wire.Session:
		localBytes = DirectoryCost(1, length)
		peerBytes = peerElementMemoryCost(peerSessionOverheadBytes, length)
	case wire.Presence:
		localBytes = MemberCost(length)
		// The encoded member list may hold a second copy of the authid and presence state.
		peerBytes = peerElementMemoryCost(peerMemberOverheadBytes, length) + length
	case wire.Registration:
		localBytes = RegistrationCost(e.Realm, e.Match, e.URI)
	default:
		localBytes = DirectoryCost(1, length)
	}

	if peerBytes == 0 || e.Match != wamp.Exact { // a pattern costs the same on all nodes, because each one indexes it
		return localBytes, localBytes
	}
	return localBytes, peerBytes
}
