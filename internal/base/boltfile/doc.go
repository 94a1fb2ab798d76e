// Package boltfile makes bbolt files safe to use after damage. The node's store and the Go client's
// outbox build on it.
//
// bbolt trusts every page but its two meta pages. On a damaged file it can panic or fault, which a
// process can recover from. It can also follow a cycle or allocate by a corrupt length until the
// process is killed, or overwrite live pages because of a corrupt free list. So a [Reader] loads
// the file without bbolt, checks all of its structure, and returns the intact records even if
// others are lost. bbolt gets to write only to a file that has passed that check. A [DB] also
// recovers from panics and faults, because the file can be damaged while it is open.
//
// A mostly free file is replaced with a compact copy of the same format (shrink.go). The copy is
// synced before it gets the file's name, and the name before the next commit.
//
// A file has pages of 4 KiB and no nested buckets. Each value begins with a 4-byte CRC-32C of the
// key and the rest of the value.
package boltfile
