package config

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Data is what a node remembers between its runs: its name, the last epoch that it lived under, and where the
// other nodes were. It is used by one goroutine at a time, KeepPeers by another one. One process at a time
// has a directory.
//
// Without a directory it remembers for the length of the process only, and the wall clock alone keeps epochs
// growing over restarts. So a directory that cannot be used keeps no node from starting, as long as the clock
// is right: see Troubles.
type Data struct {
	dir      string // "" for none
	name     string
	epoch    uint64 // last one given out
	lock     *os.File
	troubles []error
}

const (
	dataFile   = "life"
	lockFile   = "lock"
	dataHeader = "kleeblatt life 1"
	dataMax    = 4096 // bytes; the file has three short lines
)

// ErrEpochs means that the epoch cannot grow any further: some node announced one that no clock can have
// made.
var ErrEpochs = errors.New("the cluster has recorded the highest possible epoch for this node's name: choose another --name")

// OpenData makes the directory if necessary, locks it and reads what is there. dir may be "". The directory
// belongs to the first name that it was opened with. A person's mistake is an error: a directory of another
// node, one in use, a path that is a file. A fault of the directory itself is one of the Troubles.
func OpenData(dir, name string) (*Data, error) {
	d := &Data{dir: dir, name: name}
	if dir == "" {
		return d, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		if errors.Is(err, syscall.ENOTDIR) || errors.Is(err, fs.ErrExist) {
			return nil, errFile(dir)
		}
		d.trouble("created", err)
		d.dir = ""
		return d, nil
	}
	var err error
	if d.lock, err = lockDir(filepath.Join(dir, lockFile)); errors.Is(err, errLocked) {
		return nil, fmt.Errorf("data directory %s is in use by another process: give each node its own --data", dir)
	} // without a lock two processes are told apart by the cluster; what else is wrong shows when something is written
	stored, epoch, err := readLife(dir)
	if err != nil {
		epoch = d.damaged(err)
	}
	if err := ownedBy(dir, stored, name); err != nil {
		d.Close()
		return nil, err
	}
	d.epoch = epoch
	d.tidy()
	return d, nil
}

// NextEpoch returns an epoch above every earlier one and above known, which is what the cluster remembers of
// this name (0 for nothing). It is not below the wall clock's milliseconds. The epoch is on disk when
// NextEpoch returns, so it may be announced. If it cannot be written, the clock has to be past the last
// epoch, so that the next run gets a higher one, too. When the cluster tells a running node of a higher
// epoch, the node goes on with the result even after an error.
func (d *Data) NextEpoch(known uint64, now time.Time) (uint64, error) {
	last, clock := max(d.epoch, known), uint64(max(0, now.UnixMilli()))
	if last == math.MaxUint64 {
		return 0, ErrEpochs
	}
	epoch := max(last+1, clock)
	if err := d.write(epoch); err != nil {
		switch {
		case known > 0:
			d.epoch = epoch
			return epoch, describe(d.dir, "written", err)
		case clock <= last:
			return 0, clockBehind(now, last, describe(d.dir, "written", err))
		}
		d.trouble("written", err)
	}
	d.epoch = epoch
	return epoch, nil
}

// Close lets another process have the directory.
func (d *Data) Close() error {
	if d.lock == nil {
		return nil
	}
	lock := d.lock
	d.lock = nil
	return lock.Close()
}

func (d *Data) write(epoch uint64) error {
	if d.dir == "" {
		return nil
	}
	return replaceFile(d.dir, dataFile, fmt.Sprintf("%s\nname %s\nepoch %d\n", dataHeader, d.name, epoch))
}

// replaceFile writes a file so that after a crash at any point the old or the new one is there, whole.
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

// readLife gives "" and 0 where there is nothing yet.
func readLife(dir string) (name string, epoch uint64, err error) {
	path := filepath.Join(dir, dataFile)
	b, err := readBounded(path, dataMax)
	if errors.Is(err, fs.ErrNotExist) {
		return "", 0, nil
	}
	if err != nil {
		return "", 0, err
	}
	if len(b) == 0 {
		return "", 0, fmt.Errorf("%s is empty, possibly because of a full disk or a crash", path)
	}
	if name, epoch, err = parseLife(string(b)); err != nil {
		return "", 0, fmt.Errorf("%s: %w", path, err)
	}
	return name, epoch, nil
}

var errLife = errors.New("unrecognized file format")

func parseLife(s string) (name string, epoch uint64, err error) {
	lines := strings.Split(s, "\n")
	if len(lines) != 4 || lines[0] != dataHeader || lines[3] != "" {
		return "", 0, errLife
	}
	name, ok1 := strings.CutPrefix(lines[1], "name ")
	number, ok2 := strings.CutPrefix(lines[2], "epoch ")
	epoch, err = strconv.ParseUint(number, 10, 64)
	if !ok1 || !ok2 || err != nil || setName(new(string), name) != nil {
		return "", 0, errLife
	}
	return name, epoch, nil
}

// checkData finds what OpenData would refuse, but for a directory that a node uses. It changes nothing.
func checkData(dir, name string) error {
	if dir == "" {
		return nil
	}
	if st, err := os.Stat(dir); errors.Is(err, syscall.ENOTDIR) || err == nil && !st.IsDir() {
		return errFile(dir)
	}
	return ownedBy(dir, storedName(dir), name)
}

func errFile(dir string) error {
	return fmt.Errorf("data directory %s is a file: set --data to a directory", dir)
}

// ownedBy refuses the directory of another node; stored is the name that it remembers.
func ownedBy(dir, stored, name string) error {
	if stored == "" || stored == name {
		return nil
	}
	return fmt.Errorf("data directory %s belongs to node %s: use --name %s, or start %s with another --data", dir, stored, stored, name)
}

// storedName is the name that a data directory belongs to, "" for none yet, or where it cannot be read:
// OpenData tells of that.
func storedName(dir string) string {
	if dir == "" {
		return ""
	}
	name, _, _ := readLife(dir)
	return name
}
