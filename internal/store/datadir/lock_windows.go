package datadir

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// lockDir takes a lock that the kernel releases when the process exits. It returns errLocked if
// another process holds it.
func lockDir(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		f, err = os.Open(path) // read access suffices to lock the file
		if err != nil {
			return nil, err
		}
	}

	// A locked range cannot be read, so it lies far beyond the end of the file, where it does not
	// disturb a backup.
	lockedByte := windows.Overlapped{OffsetHigh: 1}
	err = windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY,
		0, 1, 0, &lockedByte)
	if err != nil {
		f.Close()
		if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
			return nil, errLocked
		}
		return nil, err
	}
	return f, nil
}

// syncDir does nothing, because Windows cannot sync a directory.
func syncDir(string) error { return nil }

// checkWriteAccess reports no error, because on Windows only a write can find one.
func checkWriteAccess(string) error { return nil }

// fileOwner reports no owner, because Windows has no numeric user ids.
func fileOwner(os.FileInfo) (user int, ok bool) { return 0, false }
