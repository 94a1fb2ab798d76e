package revocation

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"

	"kleeblatt/internal/base/reserve"
)

const (
	// MaxPerRealm and MaxBytes limit the revocations that a node accepts from its clients. Realms
	// with few revocations may exceed MaxBytes by a reserve.
	MaxPerRealm = 100_000
	MaxBytes    = 64 << 20
	// mergeLimitFactor is the multiple of those limits that Merge accepts, because both sides of a
	// partition may reach them.
	mergeLimitFactor = 2
	// entryOverheadBytes is the estimated memory of an entry without its strings.
	entryOverheadBytes = 128

	// NumShards is the number of parts of a set. Nodes compare and transfer them separately, so it
	// must not change.
	NumShards = 256
)

// limits are the limits of either the revocations or the rechecks.
type limits struct {
	perRealm                  int
	memory                    reserve.Rule
	errRealmFull, errNodeFull error
}

var revocationLimits = limits{
	MaxPerRealm, reserve.Rule{Limit: reserve.CapacityWithReserve(MaxBytes)}, ErrRealmFull, ErrNodeFull,
}

// The errors of Add and Merge.
var (
	ErrRealmFull = fmt.Errorf("the realm has reached its limit of %d revocations", MaxPerRealm)
	ErrNodeFull  = fmt.Errorf("the revocations of all realms have reached their limit of %d MiB", MaxBytes>>20)
)

type entryTimes struct{ revokedAt, expiresAt int64 }

// Snapshot is an immutable version of a Set. A nil Snapshot is empty.
type Snapshot struct {
	hashSalt string
	shards   [NumShards]map[Key]entryTimes
}

// Get returns the entry with that key.
func (s *Snapshot) Get(k Key) (e Entry, found bool) {
	if s == nil {
		return e, false
	}
	t, found := s.shards[s.shardOf(k)][k]
	return Entry{k, t.revokedAt, t.expiresAt}, found
}

// All yields the entries in no particular order.
func (s *Snapshot) All(yield func(Entry) bool) {
	for i := 0; s != nil && i < NumShards; i++ {
		for k, t := range s.shards[i] {
			if !yield(Entry{k, t.revokedAt, t.expiresAt}) {
				return
			}
		}
	}
}

// Revoked reports whether a token is revoked. id is the token's id, or "" if it has none. issuedAt
// is its issue time, or 0 if unknown.
func (s *Snapshot) Revoked(realm, authID, id string, issuedAt int64) bool {
	for _, k := range [...]Key{{realm, User, authID}, {realm, Token, id}} {
		if e, found := s.Get(k); found && e.Covers(issuedAt) {
			return true
		}
	}
	return false
}

func (s *Snapshot) shardOf(k Key) uint8 { return uint8(s.hash(Entry{Key: k})) }

func (s *Snapshot) hash(e Entry) uint64 {
	var buffer [256]byte
	sum := sha256.Sum256(AppendEntry(append(buffer[:0], s.hashSalt...), e))
	return binary.BigEndian.Uint64(sum[:])
}

// Summary describes the entries of one shard.
type Summary struct {
	Digest uint64 // equal for shards with equal entries; 0 for an empty shard
	Bytes  int    // the estimated memory of the shard's entries
}

// shard holds a Set's bookkeeping for one shard, without the entries.
type shard struct {
	Summary
	earliestExpiry int64 // no entry expires before this time
	ownsMap        bool  // no Snapshot shares the shard's map, so it may be modified
}

type usage struct{ entries, bytes int }

// budget counts either the revocations or the rechecks of a set.
type budget struct {
	limits
	usage
	byRealm map[string]usage
}

// Set holds the revocations that one node knows. It is not safe for concurrent use.
type Set struct {
	// Changed, if set, is called with each entry that is added or removed. An update is a removal
	// and an addition.
	Changed func(e Entry, present bool)

	currentSnapshot       Snapshot
	shards                [NumShards]shard
	revocations, rechecks budget
}

// NewSet returns an empty set. The salt prevents clients from choosing ids that all fall into one
// shard. Only sets with the same salt have comparable digests.
func NewSet(salt []byte) *Set {
	return &Set{
		currentSnapshot: Snapshot{hashSalt: string(salt)},
		revocations:     budget{limits: revocationLimits, byRealm: map[string]usage{}},
		rechecks:        budget{limits: recheckLimits, byRealm: map[string]usage{}},
	}
}

func (s *Set) budgetOf(k Kind) *budget {
	if k.IsRecheck() {
		return &s.rechecks
	}
	return &s.revocations
}

// Len returns the number of entries.
func (s *Set) Len() int { return s.revocations.entries + s.rechecks.entries }

// Get returns the entry with that key.
func (s *Set) Get(k Key) (e Entry, found bool) { return s.currentSnapshot.Get(k) }

// Snapshot returns the current entries. A later change copies only its own shard.
func (s *Set) Snapshot() *Snapshot {
	if s.Len() == 0 {
		return nil
	}

	for i := range s.shards {
		s.shards[i].ownsMap = false
	}
	return new(s.currentSnapshot)
}

// Add is like Merge for a revocation that a client has requested, and applies the stricter limits
// for clients. templated is true if the realm was created from a template.
func (s *Set) Add(e Entry, now int64, templated bool) (changed bool, err error) {
	b := s.budgetOf(e.Kind)
	realmUsed := b.byRealm[e.Realm]
	request := reserve.Request{
		Amount:    int64(entryMemoryBytes(e)),
		Realm:     int64(realmUsed.bytes),
		RealmOnly: true,
		Templated: templated,
	}

	switch _, found := s.Get(e.Key); {
	case found:
		// An existing key needs no further capacity.
	case realmUsed.entries >= b.perRealm:
		return false, b.errRealmFull
	case !b.memory.Admits(int64(b.bytes), request):
		return false, b.errNodeFull
	}

	return s.Merge(e, now)
}

// Merge applies an entry from another node or from storage, and reports whether the set has
// changed. It ignores an entry that has expired. An error means that there is no capacity for
// another key.
func (s *Set) Merge(e Entry, now int64) (changed bool, err error) {
	old, found := s.Get(e.Key)
	switch b := s.budgetOf(e.Kind); {
	case e.Until <= now || (found && old.Includes(e)):
		return false, nil
	case found:
		s.remove(old)
		e.At = max(e.At, old.At)
		e.Until = max(e.Until, old.Until)
	case b.byRealm[e.Realm].entries >= mergeLimitFactor*b.perRealm:
		return false, b.errRealmFull
	case int64(b.bytes+entryMemoryBytes(e)) > mergeLimitFactor*b.memory.Limit:
		return false, b.errNodeFull
	}

	s.insert(e)
	return true, nil
}

// Expire drops the entries that have expired, and reports whether the set has changed. The function
// retention returns how long a realm's revocations must last under the current configuration. A
// revocation that was created with a shorter duration is extended instead of dropped.
func (s *Set) Expire(now int64, retention func(realm string) int64) (changed bool) {
	for i := range s.shards {
		x := &s.shards[i]
		if x.Bytes == 0 || now < x.earliestExpiry {
			continue
		}

		var due []Entry
		x.earliestExpiry = maxTimeMillis
		for k, t := range s.currentSnapshot.shards[i] {
			if t.expiresAt <= now {
				due = append(due, Entry{k, t.revokedAt, t.expiresAt})
			} else {
				x.earliestExpiry = min(x.earliestExpiry, t.expiresAt)
			}
		}

		for _, e := range due {
			s.remove(e)
			e.Until = e.At + retention(e.Realm)
			if e.Until > now && !e.Kind.IsRecheck() {
				s.insert(e)
			}
			changed = true
		}
	}
	return changed
}

func (s *Set) insert(e Entry) {
	i := s.updateAccounting(e, 1)
	s.currentSnapshot.shards[i][e.Key] = entryTimes{e.At, e.Until}
	s.shards[i].earliestExpiry = min(s.shards[i].earliestExpiry, e.Until)
}

func (s *Set) remove(e Entry) { delete(s.currentSnapshot.shards[s.updateAccounting(e, -1)], e.Key) }

// updateAccounting updates the sizes and digests for an entry that is added (sign 1) or removed
// (sign -1). It returns the index of the entry's shard, whose map the caller may then modify.
func (s *Set) updateAccounting(e Entry, sign int) uint8 {
	i := s.currentSnapshot.shardOf(e.Key)
	x := &s.shards[i]
	entries := &s.currentSnapshot.shards[i]
	if x.Bytes == 0 {
		*entries = map[Key]entryTimes{}
		x.earliestExpiry = maxTimeMillis
	} else if !x.ownsMap {
		*entries = maps.Clone(*entries)
	}
	x.ownsMap = true

	x.Digest ^= s.currentSnapshot.hash(e)
	x.Bytes += sign * entryMemoryBytes(e)
	b := s.budgetOf(e.Kind)
	b.bytes += sign * entryMemoryBytes(e)
	b.entries += sign

	if s.Changed != nil {
		s.Changed(e, sign > 0)
	}

	realmUsed := b.byRealm[e.Realm]
	realmUsed.entries += sign
	realmUsed.bytes += sign * entryMemoryBytes(e)
	b.byRealm[e.Realm] = realmUsed
	if realmUsed.entries == 0 {
		delete(b.byRealm, e.Realm)
	}
	return i
}

func entryMemoryBytes(e Entry) int { return entryOverheadBytes + len(e.Realm) + len(e.ID) }

// Digest returns a checksum of all entries.
func (s *Set) Digest() (digest uint64) {
	for i := range s.shards {
		digest ^= s.shards[i].Digest
	}
	return digest
}

// Summary returns the summary of a shard.
func (s *Set) Summary(shard uint8) Summary { return s.shards[shard].Summary }

// Shard returns the entries of a shard, sorted by key.
func (s *Set) Shard(shard uint8) []Entry {
	entries := make([]Entry, 0, len(s.currentSnapshot.shards[shard]))
	for k, t := range s.currentSnapshot.shards[shard] {
		entries = append(entries, Entry{k, t.revokedAt, t.expiresAt})
	}

	slices.SortFunc(entries, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Realm, b.Realm), cmp.Compare(a.Kind, b.Kind))
	})
	return entries
}

// All yields the entries in a deterministic order.
func (s *Set) All() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for i := range NumShards {
			for _, e := range s.Shard(uint8(i)) {
				if !yield(e) {
					return
				}
			}
		}
	}
}
