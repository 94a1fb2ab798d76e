// Package boltstore is the durable.Storage in a bbolt file. Backups are files of the same
// format.
//
// # Format
//
// The file has pages of 4 KiB and two buckets. Each value begins with a 4-byte CRC-32C of the key
// and the rest of the value.
//
//	meta      header: the format in 4 bytes, and the cluster's identity
//	records   the records of package durable
//
// Later formats must keep the header, so that this version recognizes them.
//
// The identity derives from identity_file, or else from the cluster key. Any cluster accepts a
// store that was written without either, so that a single node can grow into one. A node does not
// start with the store of another identity (check.go).
//
// # Damage
//
// bbolt is not safe on damaged files. So read.go loads and checks the file with
// internal/base/boltfile, and returns the intact records even if others are lost. bbolt gets to
// write only to a file that has passed that check.
//
// A truncated file has usually lost the root of its tree, and then Load finds nothing. Inspect
// (backup.go) also scans for leaf pages. It cannot recognize pages that were free and hold deleted
// records, so its results are used only at an operator's explicit request.
//
// A damaged file is never repaired. Replace writes a new one, and preserves the old one under
// another name. A file that Load cannot read may be intact, so it is left alone (unreadable.go).
//
// # Full volumes
//
// The file ends with a reserve of zeros for deletions (space.go). A commit that does not fit is
// split, so that its deletions succeed (full.go). Some file systems report a full volume only from
// fsync, so a readable record is not always stored (write.go).
//
// While the volume is full, deletions are committed first, then tombstones and revocations, and new
// events last. A node that stops meanwhile loses the rest, but its deletions stay. A file that is
// set aside is not changed, so its successor needs space of its own.
//
// Owner: the goroutine that starts the node, and afterwards the committing goroutine.
package boltstore
