package revocation

import (
	"fmt"
	"time"

	"kleeblatt/internal/base/reserve"
)

const (
	// MaxRechecksPerRealm and maxRecheckBytes limit the stored rechecks.
	MaxRechecksPerRealm = MaxPerRealm / 2
	maxRecheckBytes     = MaxBytes / 2
	// RecheckRetention is how long the entries of the kinds Recheck and RecheckNode are stored.
	RecheckRetention = 30 * time.Minute

	// recheckSuffixBytes is the size of the two hexadecimal numbers that end the id of a Recheck.
	recheckSuffixBytes = 32
)

var recheckLimits = limits{
	perRealm:     MaxRechecksPerRealm,
	memory:       reserve.Rule{Limit: reserve.CapacityWithReserve(maxRecheckBytes)},
	errRealmFull: fmt.Errorf("the realm has reached its limit of %d stored rechecks", MaxRechecksPerRealm),
	errNodeFull: fmt.Errorf("the stored rechecks of all realms have reached their limit of %d MiB",
		maxRecheckBytes>>20),
}

// IsRecheck reports whether entries of this kind request a recheck instead of revoking something.
func (k Kind) IsRecheck() bool { return k == Recheck || k == RecheckNode }

// NewRecheckKey returns the key for one recheck of a user. The two numbers must make it unique, so
// that no clock decides whether a node has seen it.
func NewRecheckKey(realm, authID string, origin, number uint64) Key {
	return Key{realm, Recheck, fmt.Sprintf("%s%016x%016x", RecheckName(authID), origin, number)}
}

// RecheckName returns the part of an authid that fits into the key of a Recheck. Users who share it
// are rechecked together.
func RecheckName(authID string) string {
	return authID[:min(len(authID), MaxIDBytes-recheckSuffixBytes)]
}

// RecheckedName returns the RecheckName in the key of a Recheck.
func (k Key) RecheckedName() string { return k.ID[:max(len(k.ID)-recheckSuffixBytes, 0)] }

// RevocationCount returns the number of entries that are not rechecks.
func (s *Set) RevocationCount() int { return s.revocations.entries }

// HasUserRechecks reports whether the set has an entry of the kind Recheck.
func (s *Set) HasUserRechecks() bool { return s.rechecks.entries > s.rechecks.byRealm[""].entries }
