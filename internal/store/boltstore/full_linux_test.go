package boltstore

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	bolt "go.etcd.io/bbolt"

	"kleeblatt/internal/store/durable"
)

const volumeBytes = 2 << 20

// inMountNamespace runs the test again in a process that may mount file systems, and returns true
// only there.
func inMountNamespace(t *testing.T) bool {
	const marker = "BOLTSTORE_TEST_NAMESPACE"
	if os.Getenv(marker) != "" {
		return true
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), marker+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWUSER, Unshareflags: syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	if out, err := cmd.CombinedOutput(); cmd.ProcessState == nil {
		t.Skip("user namespaces are not available: ", err)
	} else if err != nil {
		t.Fatalf("the test failed in its mount namespace: %v\n%s", err, out)
	}
	return false
}

// volume is a store on a small file system, with the state that a node would have in memory.
type volume struct {
	*testing.T
	dir             string
	store           *Store
	memory, pending map[string]string
}

func newVolume(t *testing.T) *volume {
	v := &volume{T: t, dir: t.TempDir(), memory: map[string]string{}, pending: map[string]string{}}
	if err := syscall.Mount("none", v.dir, "tmpfs", 0, fmt.Sprint("size=", volumeBytes)); err != nil {
		t.Skip("cannot mount a tmpfs: ", err)
	}
	t.Cleanup(func() { syscall.Unmount(v.dir, syscall.MNT_DETACH) })
	v.restart()
	return v
}

// restart replaces the state in memory by that on disk.
func (v *volume) restart() {
	if v.store != nil {
		v.store.Close()
	}
	s, records, err := load(v, v.dir, "c1")
	check(v, err)
	v.store = s
	v.memory = map[string]string{}
	v.pending = map[string]string{}
	for _, r := range records {
		v.memory[r.Key] = r.Value
	}
}

func sortedRecords(m map[string]string) (records []durable.Record) {
	for key, value := range m {
		records = append(records, durable.Record{Key: key, Value: value})
	}
	return durable.SortByKey(records)
}

func (v *volume) put(key, value string) {
	v.pending[key] = value
	v.memory[key] = value
	if value == "" {
		delete(v.memory, key)
	}
}

func (v *volume) commit() error {
	err := v.store.Commit(sortedRecords(v.pending))
	if err == nil {
		clear(v.pending)
	} else if !isVolumeFull(err) {
		v.Fatal(err)
	}
	return err
}

// fill adds records of up to size bytes until commit fails.
func (v *volume) fill(r *rand.Rand, size int, commit func() error) {
	for err := error(nil); err == nil; err = commit() {
		for bytes := r.IntN(volumeBytes / 8); bytes >= 0; {
			value := strings.Repeat("x", 1+r.IntN(size))
			v.put(durable.Key(durable.KindTopicEvent, "realm1", fmt.Sprint(r.Uint64())), value)
			bytes -= len(value) + 50
		}
	}
}

// takeFreeSpace lets another file grow until the volume is full.
func (v *volume) takeFreeSpace() {
	f, err := os.OpenFile(filepath.Join(v.dir, "other"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(v, err)
	defer f.Close()
	for page := make([]byte, 4096); err == nil; {
		_, err = f.Write(page)
	}
}

// deleteShare deletes random records, and returns their keys.
func (v *volume) deleteShare(r *rand.Rand, share float64) (keys []string) {
	for _, key := range slices.Sorted(maps.Keys(v.memory)) {
		if r.Float64() < share {
			v.put(key, "")
			keys = append(keys, key)
		}
	}
	return keys
}

func (v *volume) expectStored() {
	v.Helper()
	want := v.memory
	v.restart()
	if !maps.Equal(v.memory, want) {
		v.Fatalf("the store has %d records, which differ from the %d in memory", len(v.memory), len(want))
	}
}

func TestFullVolume(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	if !inMountNamespace(t) {
		return
	}
	for seed := range uint64(4) {
		size := []int{300, 3000, 28 << 10, 70 << 10}[seed%4]
		run := func(name string, test func(*volume, *rand.Rand)) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				test(newVolume(t), rand.New(rand.NewPCG(seed, 0)))
			})
		}
		run("deleting is always possible", func(v *volume, r *rand.Rand) {
			for _, share := range []float64{0.02, 0.3, 0.1, 1, 0.6, 1} {
				v.fill(r, size, v.commit)
				if r.IntN(2) == 0 {
					v.restart()
				}
				if seed%3 == 0 {
					v.takeFreeSpace()
				}
				deleted := v.deleteShare(r, share)
				revocation := durable.Key(durable.KindRevocation, "realm1", fmt.Sprint(r.Uint64()))
				v.put(revocation, "revoked")
				if err := v.commit(); share == 1 {
					check(v, err)
					v.put(fmt.Sprint("small", r.Uint64()), "1")
					check(v, v.commit())
					v.expectStored()
				}
				v.restart()
				if slices.ContainsFunc(deleted, func(key string) bool { return v.memory[key] != "" }) {
					v.Fatalf("with a share of %v, a deleted record is back", share)
				}
				// half of the reserve may not hold a leaf of large records
				if size < 4096 && v.memory[revocation] == "" {
					v.Fatalf("with a share of %v, the revocation is lost", share)
				}
			}
		})
		run("a file without a reserve", func(v *volume, r *rand.Rand) {
			check(v, v.store.openForCommit())
			check(v, v.store.db.releaseReserve())
			v.fill(r, size, func() error { // as release 0.4 commits
				defer clear(v.pending)
				return v.store.db.commitToBucket(recordsBucket, sortedRecords(v.pending), bolt.DefaultFillPercent)
			})
			if seed%3 == 0 {
				check(v, v.store.db.releaseReserve())
			}
			v.takeFreeSpace()
			v.restart()
			v.deleteShare(r, 1)
			v.put("small", "1")
			check(v, v.commit())
			v.expectStored()
		})
		run("records as large as the reserve", func(v *volume, r *rand.Rand) {
			check(v, v.store.openForCommit())
			v.put("large", strings.Repeat("x", volumeBytes/2))
			check(v, v.store.db.commitToBucket(recordsBucket, sortedRecords(v.pending), bolt.DefaultFillPercent))
			v.takeFreeSpace()
			v.restart()
			v.put("large", "")
			v.put("small", "1")
			check(v, v.commit())
			v.expectStored()
		})
		run("a rewrite", func(v *volume, r *rand.Rand) {
			v.fill(r, size, v.commit)
			setAside := seed%3 == 0
			v.deleteShare(r, map[bool]float64{false: 0.7, true: 1}[setAside])
			check(v, v.store.Replace(sortedRecords(v.memory), setAside))
			clear(v.pending)
			v.put("small", "1")
			if setAside {
				aside := filepath.Join(v.dir, setAsideFilePrefix+"1")
				check(v, Read(aside, acceptAll, func(durable.Record) {}))
				check(v, os.Remove(aside))
			}
			check(v, v.commit())
			v.expectStored()
		})
	}
}

func TestSpareBytesFitOnTheVolume(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	for _, size := range []int{100, 2100, 9000} {
		v := newVolume(t)
		r := rand.New(rand.NewPCG(1, 1))
		for range 2 { // the second time, the space consists of the file's free pages
			check(t, v.commit())
			const marginBytes = volumeBytes / 16
			spare, isKnown := v.store.SpareBytes()
			if !isKnown || spare < volumeBytes/3 {
				t.Fatalf("an empty store has %d spare bytes", spare)
			}
			for ; spare > marginBytes; spare -= int64(size + 40) {
				v.put(durable.Key(durable.KindTopicEvent, "realm1", fmt.Sprint(r.Uint64())), strings.Repeat("x", size))
			}
			check(t, v.commit())
			if spare, _ := v.store.SpareBytes(); spare > volumeBytes/4 {
				t.Errorf("with records of %d bytes, a filled store has %d spare bytes", size, spare)
			}
			v.deleteShare(r, 1)
		}
	}
}
