package durable

import (
	"errors"
	"maps"
	"slices"
)

// Record is an entry of a Storage. Its key consists of a Kind, the length of the realm's name in
// two bytes, that name, and an id. Integers are big-endian.
type Record struct {
	Key   string
	Value string // in a commit, "" deletes the key
}

// Storage persists the state of durable realms across restarts. Its methods may block, so no event
// loop calls them. Calls do not overlap.
type Storage interface {
	// Load calls each for every intact record, in the order of the keys. It is the first call.
	// After an error, some or all records are missing, and the next write must be Replace. After
	// ErrStorageUnreadable, all writes fail.
	Load(each func(Record)) error
	// Commit applies changes, which are sorted by key, atomically and durably. If space is short,
	// it may apply them in several steps, deletions first, and fail after some. After an error it
	// may be retried, unless that is ErrStorageDamaged.
	Commit(changes []Record) error
	// Replace atomically replaces all content by records, which are sorted by key. With setAside,
	// it preserves the previous content for the operator. If space is short, it may work in steps
	// like Commit.
	Replace(records []Record, setAside bool) error
	// Size returns the bytes that the storage occupies.
	Size() int64
}

// ErrStorageDamaged means that a Storage accepts only Replace.
var ErrStorageDamaged = errors.New("the store is damaged")

// ErrStorageUnreadable means that reading has failed for a reason that says nothing about the
// content, such as a missing permission. That content must not be replaced.
var ErrStorageUnreadable = errors.New("the store cannot be read")

// PartialCommitError is the error of a Storage.Commit that has applied all of its deletions, but
// not all other changes.
type PartialCommitError struct{ Cause error }

func (e PartialCommitError) Error() string { return e.Cause.Error() }
func (e PartialCommitError) Unwrap() error { return e.Cause }

// MemoryStorage is a Storage for simulations. It outlives the node that uses it, so a crash loses
// exactly the uncommitted changes. The zero value is empty.
type MemoryStorage struct {
	// Err, while it is set, makes every write fail. ErrStorageUnreadable also fails Load.
	Err error
	// Damaged makes Load and Commit fail until the next Replace. Load still returns the records.
	Damaged bool
	// SetAsideCount counts the calls of Replace that preserved the previous content.
	SetAsideCount int

	records map[string]string
}

// Clone returns an independent copy, with which a simulation can later restart a node from outdated
// data.
func (m *MemoryStorage) Clone() *MemoryStorage {
	c := *m
	c.records = maps.Clone(m.records)
	return &c
}

// SimulateDamage deletes the records for which lost returns true, and sets Damaged.
func (m *MemoryStorage) SimulateDamage(lost func(Record) bool) {
	for _, r := range m.Records() {
		if lost(r) {
			delete(m.records, r.Key)
		}
	}
	m.Damaged = true
}

// Records returns the committed records, sorted by key.
func (m *MemoryStorage) Records() []Record {
	records := make([]Record, 0, len(m.records))
	for _, key := range slices.Sorted(maps.Keys(m.records)) {
		records = append(records, Record{key, m.records[key]})
	}
	return records
}

// Load implements Storage.
func (m *MemoryStorage) Load(each func(Record)) error {
	if errors.Is(m.Err, ErrStorageUnreadable) {
		return m.Err
	}

	for _, r := range m.Records() {
		each(r)
	}
	if m.Damaged {
		return ErrStorageDamaged
	}
	return nil
}

// Commit implements Storage.
func (m *MemoryStorage) Commit(changes []Record) error {
	switch {
	case m.Err != nil:
		return m.Err
	case m.Damaged:
		return ErrStorageDamaged
	case m.records == nil:
		m.records = map[string]string{}
	}

	for _, r := range changes {
		if r.Value == "" {
			delete(m.records, r.Key)
		} else {
			m.records[r.Key] = r.Value
		}
	}
	return nil
}

// Replace implements Storage.
func (m *MemoryStorage) Replace(records []Record, setAside bool) error {
	if m.Err != nil {
		return m.Err
	}

	if setAside {
		m.SetAsideCount++
	}
	m.records = nil
	m.Damaged = false
	return m.Commit(records)
}

// Size implements Storage.
func (m *MemoryStorage) Size() (bytes int64) {
	for key, value := range m.records {
		bytes += int64(len(key) + len(value))
	}
	return bytes
}
