package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"kleeblatt/gossip/swim"
)

// Dir is an open data directory, locked by this process. It is not safe for concurrent use, except
// that SavePeers and the methods for key sets may run concurrently with each other and with
// NextEpoch.
type Dir struct {
	path          string // "" if the node has no directory
	nodeName      string
	epoch         uint64 // the latest epoch that NextEpoch returned or Open read
	previousEpoch uint64 // the epoch in the identity file at Open
	lockFile      *os.File
	warnings      []error
	writeErr      error // see WriteError
}

const (
	identityFile         = "life"
	lockFile             = "lock"
	identityHeader       = "kleeblatt life 1"
	maxIdentityFileBytes = 4096 // the file has three short lines
)

// ErrEpochExhausted is returned when the epoch cannot increase, because a node announced the
// maximum value.
var ErrEpochExhausted = errors.New(
	"the cluster has recorded the highest possible epoch for this node's name: choose another --name",
)

// Open creates the directory if necessary, locks it and reads the identity file. If dir is empty,
// the state is kept in memory only. Open returns an error for operator mistakes: the directory
// belongs to a node of another name, is in use, or is a file. Faults of the directory itself are
// reported by Warnings.
func Open(dir, name string) (*Dir, error) {
	d := &Dir{path: dir, nodeName: name}
	if dir == "" {
		return d, nil
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		if isBlockedByFile(dir) || errors.Is(err, fs.ErrExist) {
			return nil, errNotDir(dir)
		}
		d.addWarning("created", err)
		d.path = ""
		return d, nil
	}

	var err error
	d.lockFile, err = lockDir(filepath.Join(dir, lockFile))
	if errors.Is(err, errLocked) {
		return nil, fmt.Errorf("data directory %s is in use by another process: give each node its own --data", dir)
	}

	// Other lock errors are ignored: the cluster detects duplicate nodes, and a write reports any
	// other fault.
	storedName, epoch, err := readIdentity(dir)
	if err != nil {
		epoch = d.recoverIdentity(err)
	} else {
		d.previousEpoch = epoch
	}
	if err := checkStoredNodeName(dir, storedName, name); err != nil {
		d.Close()
		return nil, err
	}

	d.epoch = epoch
	d.removeTempFiles()
	return d, nil
}

// PreviousEpoch returns the last epoch of the previous run, or 0 if it is unknown.
func (d *Dir) PreviousEpoch() uint64 { return d.previousEpoch }

// NextEpoch returns an epoch that is above all earlier ones and above highestKnownEpoch, the
// highest epoch that the cluster has recorded for this node's name (0 if none, as at startup). The
// result is at least the Unix time in milliseconds. NextEpoch writes the epoch to disk before
// returning, so the caller may announce it.
//
// If the write fails at startup, NextEpoch succeeds only if the clock is past the previous epoch,
// because the next run must then derive a higher epoch from the clock. If the write fails in a
// running node, NextEpoch returns a usable epoch along with the error.
func (d *Dir) NextEpoch(highestKnownEpoch uint64, now time.Time) (uint64, error) {
	lastEpoch := max(d.epoch, highestKnownEpoch)
	nowMillis := uint64(max(0, now.UnixMilli()))
	if lastEpoch == math.MaxUint64 {
		return 0, ErrEpochExhausted
	}

	epoch := max(lastEpoch+1, nowMillis)
	if err := d.writeIdentity(epoch); err != nil {
		switch {
		case highestKnownEpoch > 0:
			d.epoch = epoch
			return epoch, describeFault(d.path, "written", err)
		case nowMillis <= lastEpoch:
			return 0, errClockBehind(now, lastEpoch, describeFault(d.path, "written", err))
		}
		d.addWarning("written", err)
	}

	d.epoch = epoch
	return epoch, nil
}

// Close releases the lock.
func (d *Dir) Close() error {
	if d.lockFile == nil {
		return nil
	}
	lock := d.lockFile
	d.lockFile = nil
	return lock.Close()
}

func (d *Dir) writeIdentity(epoch uint64) error {
	if d.path == "" {
		return nil
	}
	return replaceFile(d.path, identityFile, fmt.Sprintf("%s\nname %s\nepoch %d\n", identityHeader, d.nodeName, epoch))
}

// replaceFile replaces a file atomically: a crash leaves either the old or the new content.
func replaceFile(dir, name, text string) error {
	tmp, err := os.CreateTemp(dir, name+".*")
	if err != nil {
		return err
	}

	_, err = tmp.WriteString(text)
	if err == nil {
		err = tmp.Sync()
	}
	if err2 := tmp.Close(); err == nil {
		err = err2
	}
	if err == nil {
		err = os.Rename(tmp.Name(), filepath.Join(dir, name))
	}

	if err != nil {
		os.Remove(tmp.Name())
		return err
	}
	return syncDir(dir)
}

// readFile returns the content of a file, or an error if the file is larger than limit bytes. The
// limit must be a multiple of 1 KiB, because the error states it in KiB.
func readFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", path, errors.Unwrap(err))
	}
	defer f.Close()

	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", path, errors.Unwrap(err))
	}
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%s is larger than %dKiB", path, limit>>10)
	}
	return b, nil
}

// readIdentity reads the identity file. It returns zero values if the file does not exist.
func readIdentity(dir string) (name string, epoch uint64, err error) {
	path := filepath.Join(dir, identityFile)
	b, err := readFile(path, maxIdentityFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return "", 0, nil
	}
	if err != nil {
		return "", 0, err
	}
	if len(b) == 0 {
		return "", 0, fmt.Errorf("%s is empty, possibly because of a full disk or a crash", path)
	}

	name, epoch, err = parseIdentity(string(b))
	if err != nil {
		return "", 0, fmt.Errorf("%s: %w", path, err)
	}
	return name, epoch, nil
}

var errUnknownFileFormat = errors.New("unrecognized file format")

func parseIdentity(s string) (name string, epoch uint64, err error) {
	lines := strings.Split(s, "\n")
	if len(lines) != 4 || lines[0] != identityHeader || lines[3] != "" {
		return "", 0, errUnknownFileFormat
	}

	name, ok1 := strings.CutPrefix(lines[1], "name ")
	number, ok2 := strings.CutPrefix(lines[2], "epoch ")
	epoch, err = strconv.ParseUint(number, 10, 64)
	if !ok1 || !ok2 || err != nil || !swim.ValidName(name) {
		return "", 0, errUnknownFileFormat
	}
	return name, epoch, nil
}

// Check returns the error that Open would return, except that it accepts a directory in use. It
// modifies nothing.
func Check(dir, name string) error {
	if dir == "" {
		return nil
	}
	if isBlockedByFile(dir) {
		return errNotDir(dir)
	}
	return checkStoredNodeName(dir, StoredNodeName(dir), name)
}

// isBlockedByFile reports whether dir or one of its parents is not a directory. ENOTDIR cannot show
// that, because Windows also returns it for a parent that does not exist.
func isBlockedByFile(dir string) bool {
	st, err := os.Stat(dir)
	if err == nil {
		return !st.IsDir()
	}
	parent := filepath.Dir(dir)
	return parent != dir && isBlockedByFile(parent)
}

func errNotDir(dir string) error {
	return fmt.Errorf("data directory %s is a file: set --data to a directory", dir)
}

// checkStoredNodeName returns an error if the stored name is another node's.
func checkStoredNodeName(dir, storedName, name string) error {
	if storedName == "" || storedName == name {
		return nil
	}
	return fmt.Errorf("data directory %s belongs to node %s: use --name %s, or start %s with another --data",
		dir, storedName, storedName, name)
}

// StoredNodeName returns the name of the node that owns the directory. It returns "" if there is
// none, or if the identity file is unreadable, which Open reports.
func StoredNodeName(dir string) string {
	if dir == "" {
		return ""
	}
	name, _, _ := readIdentity(dir)
	return name
}
