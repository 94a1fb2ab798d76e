package outbox

import "time"

// Record is one stored call.
type Record struct {
	Seq      uint64 // orders the records of a Store
	Key      string // 128 random bits in hexadecimal
	StoredAt time.Time
	Value    []byte   // the call's argument as JSON
	Failure  *Failure // in a Store, the reason for a rejection or nil
}

// Failure is the error with which the delivery of a record has failed.
type Failure struct{ URI, Message string }

func (f *Failure) Error() string {
	if f.Message == "" {
		return f.URI
	}
	return f.URI + ": " + f.Message
}

// Store holds the records of a [Box], which never calls it concurrently. A change must survive a
// power failure once its method has returned nil.
type Store interface {
	// Put adds records in one commit. Each replaces the one with the same Seq.
	Put(...Record) error
	// Delete removes the records with these numbers.
	Delete(seqs []uint64) error
	// FirstAtOrAfter returns the first record whose Seq is at least seq. The caller may keep its
	// Value.
	FirstAtOrAfter(seq uint64) (r Record, found bool, err error)
	Close() error
}

// FailureStore is a Store that remembers which pending records have failed. Put and Delete remove a
// record's failure.
type FailureStore interface {
	PutFailure(seq uint64, key string, f Failure) error
	// Failures returns the failures by the keys of their records. It may also have keys that no
	// record has.
	Failures() (map[string]Failure, error)
}
