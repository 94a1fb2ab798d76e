//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly || windows)

package datadir

import "os"

// lockDir only opens the file, because these systems have no flock. The cluster still detects two
// processes that share a directory.
func lockDir(path string) (*os.File, error) { return os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600) }

// syncDir does nothing, because these systems cannot sync a directory.
func syncDir(string) error { return nil }

// checkWriteAccess reports no error, because on these systems only a write can find one.
func checkWriteAccess(string) error { return nil }

// fileOwner reports no owner, because these systems have no numeric user ids.
func fileOwner(os.FileInfo) (user int, ok bool) { return 0, false }
