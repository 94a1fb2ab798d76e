package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// errLocked means that another process holds the lock of a data directory.
var errLocked = errors.New("locked by another process")

// damagedSuffix marks a file that was found in place of a node's own.
const damagedSuffix = ".damaged"

// withoutData is what a node does without that it would otherwise read in its data directory.
const withoutData = "the node starts anyway, but cannot persist its name, its epoch or its peers' addresses"

// Troubles are what the node's log should tell of the directory, each with its cause and what to do. The node
// works in spite of them.
func (d *Data) Troubles() []error { return d.troubles }

func (d *Data) trouble(what string, err error) {
	d.troubles = append(d.troubles, fmt.Errorf("%w: %s", describe(d.dir, what, err), withoutData))
}

// describe says what could not be done with a data directory, why, and what to do about it.
func describe(dir, what string, err error) error {
	cause := err
	for next := errors.Unwrap(cause); next != nil; next = errors.Unwrap(cause) {
		cause = next // without the name of a file that is no more
	}
	return fmt.Errorf("data directory %s cannot be %s: %w: %s", dir, what, cause, remedy(dir, err))
}

func remedy(dir string, err error) string {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return "free some disk space"
	case errors.Is(err, syscall.EROFS):
		return "mount it read-write, or choose another directory with --data"
	case errors.Is(err, fs.ErrPermission):
		if owner, ok := ownerOf(dir); ok && os.Getuid() != owner {
			return fmt.Sprintf("it is owned by user %d, but this process runs as user %d: chown -R %[2]d %s",
				owner, os.Getuid(), dir)
		}
		return fmt.Sprintf("grant user %d write access, or choose another directory with --data", os.Getuid())
	}
	return "check the disk, or choose another directory with --data"
}

// ownerOf is the user to whom a path belongs, or what is above it where it does not exist.
func ownerOf(path string) (user int, ok bool) {
	st, err := os.Stat(path)
	if err != nil {
		return 0, false
	}
	return fileOwner(st)
}

// clockBehind refuses a start: the next one might take the same epoch again, and nodes that know this life
// would take the new one for old.
func clockBehind(now time.Time, last uint64, why error) error {
	const day = "2006-01-02 15:04:05 MST"
	return fmt.Errorf("the system time is %s, but this node already ran at %s and cannot record the new start: correct "+
		"the clock, or fix this error: %w",
		now.UTC().Format(day), time.UnixMilli(int64(last)).UTC().Format(day), why)
}

// damaged handles a file of the node's life that cannot be read, as a crash, a copy or another user may leave
// it. The epoch in it was close to the time at which it was written. A file that is not empty is kept aside,
// because it may belong to another program.
func (d *Data) damaged(err error) (epoch uint64) {
	path := filepath.Join(d.dir, dataFile)
	st, err2 := os.Stat(path)
	if err2 == nil {
		epoch = uint64(max(0, st.ModTime().UnixMilli()))
	}
	aside := ""
	if err2 == nil && st.Size() > 0 && os.Rename(path, path+damagedSuffix) == nil {
		aside = "; the old content was moved to " + path + damagedSuffix
	}
	d.troubles = append(d.troubles, fmt.Errorf("%w: node %s starts with fresh state. If it had a different name, set "+
		"that with --name%s", err, d.name, aside))
	return epoch
}

// tidy removes what a crash has left of files that were being written. Nobody else writes here.
func (d *Data) tidy() {
	if d.lock == nil {
		return
	}
	files, _ := os.ReadDir(d.dir)
	for _, f := range files {
		name, number, ok := strings.Cut(f.Name(), ".")
		if ok && (name == dataFile || name == peersFile) && strings.Trim(number, "0123456789") == "" {
			os.Remove(filepath.Join(d.dir, f.Name()))
		}
	}
}
