package durability

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"kleeblatt/internal/store/boltstore"
	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	// fillTime spans several commits, so that the file has free pages.
	fillTime = 2 * time.Second

	// These describe bbolt's file. Its first two pages are the meta pages.
	pageSize  = 4096
	metaBytes = 80
	headBytes = 64 // the header of a page and its first elements

	victim = 0
)

// damages are applied in turn. Each may change the file that it is given.
var damages = []func(file []byte, rnd *rand.Rand) (damaged []byte, what string){
	func(f []byte, r *rand.Rand) ([]byte, string) { return flip(f, r, r.IntN(2)*pageSize+r.IntN(metaBytes)) },
	func(f []byte, r *rand.Rand) ([]byte, string) { return truncate(f, r.IntN(usedBytes(f))) },
	func(f []byte, r *rand.Rand) ([]byte, string) {
		return flip(f, r, r.IntN(usedBytes(f)/pageSize)*pageSize+r.IntN(headBytes))
	},
	func(f []byte, r *rand.Rand) ([]byte, string) { return truncate(f, r.IntN(5)*pageSize/2) },
	func(f []byte, r *rand.Rand) ([]byte, string) { return flip(f, r, r.IntN(usedBytes(f))) },
	func(f []byte, r *rand.Rand) ([]byte, string) {
		flip(f, r, r.IntN(metaBytes))
		flip(f, r, pageSize+r.IntN(metaBytes))
		return f, "a flipped bit in each meta page"
	},
	func(f []byte, r *rand.Rand) ([]byte, string) {
		for range 100 {
			flip(f, r, r.IntN(usedBytes(f)))
		}
		return f, "100 flipped bits"
	},
}

func flip(file []byte, rnd *rand.Rand, at int) ([]byte, string) {
	bit := rnd.IntN(8)
	file[at] ^= 1 << bit
	return file, fmt.Sprintf("bit %d of byte %d flipped", bit, at)
}

func truncate(file []byte, size int) ([]byte, string) {
	return file[:size], fmt.Sprintf("truncated to %d bytes", size)
}

// usedBytes returns the size of a file without the zeros that bbolt has allocated in advance.
func usedBytes(file []byte) int {
	n := len(file)
	for n > 0 && file[n-1] == 0 {
		n--
	}
	return n
}

// Damage repeatedly restarts one node with a damaged store, and then on a full file system. Each
// time, the node must become ready, have all data and commit again. The full file system is a
// tmpfs, and is skipped unless the user is root.
func Damage(ctx context.Context, cfg Config) error {
	d := &damager{bank: newBank("data", cfg.Nodes)}
	c, err := startCluster(ctx, cfg, settings(d.bank))
	if err != nil {
		return err
	}
	defer c.Stop()
	d.cluster, d.rnd, d.data = c, rand.New(rand.NewPCG(cfg.Seed, 0)), c.Fill(victim, "{dir}/data")
	if err := d.fill(ctx); err != nil {
		return err
	}
	c.End(victim, syscall.SIGKILL, stopTimeout)
	intact, err := os.ReadFile(filepath.Join(d.data, boltstore.FileName))
	if err != nil {
		return err
	}
	setAside := 0
	for round := range cfg.Rounds {
		file, what := damages[round%len(damages)](append([]byte(nil), intact...), d.rnd)
		n, err := d.startDamaged(ctx, file)
		if err != nil {
			return fmt.Errorf("round %d, %s: %w", round+1, what, err)
		}
		setAside += n
	}
	fmt.Fprintf(cfg.Out, "%d starts with a damaged store of %d KiB, 0 failures, %d files set aside\n",
		cfg.Rounds, usedBytes(intact)>>10, setAside)
	if os.Geteuid() != 0 {
		fmt.Fprintln(cfg.Out, "skipped the full file system, because mounting a tmpfs needs root")
		return nil
	}
	stores := [][]byte{intact, intact[:usedBytes(intact)/2], nil}
	for _, file := range stores {
		if err := d.startFull(ctx, file); err != nil {
			return fmt.Errorf("full file system, store of %d bytes: %w", len(file), err)
		}
	}
	fmt.Fprintf(cfg.Out, "%d starts on a full file system, 0 failures\n", len(stores))
	return nil
}

type damager struct {
	workload
	bank *bank
	data string // the victim's data directory
}

// fill writes for a while, and waits until all nodes have the result.
func (d *damager) fill(ctx context.Context) error {
	stop, err := d.start(ctx, d.bank)
	if err != nil {
		return err
	}
	if err := errors.Join(task.Pause(ctx, fillTime), stop()); err != nil {
		return err
	}
	d.bank.require(time.Now())
	if err := task.Pause(ctx, maxLoss); err != nil { // for the writes that were in flight
		return err
	}
	_, err = d.verify(ctx, d.bank)
	return err
}

// startVictim starts the node, and checks that it has all data.
func (d *damager) startVictim(ctx context.Context) error {
	err := systems.Restart(ctx, d.Cluster, patience, victim)
	if err == nil {
		_, err = d.verify(ctx, d.bank)
	}
	return err
}

// startDamaged runs the node on a file until it has committed, and returns how often it has set its
// store aside.
func (d *damager) startDamaged(ctx context.Context, file []byte) (setAside int, err error) {
	defer d.End(victim, syscall.SIGKILL, stopTimeout)
	if err := os.WriteFile(filepath.Join(d.data, boltstore.FileName), file, 0o600); err != nil {
		return 0, err
	}
	if err := d.startVictim(ctx); err != nil {
		return 0, err
	}
	if err := d.awaitMetric(ctx, victim, "kleeblatt_store_commits_total", 1, math.Inf(1)); err != nil {
		return 0, err
	}
	n, err := systems.Metric(ctx, d.Cluster, victim, "kleeblatt_store_set_aside_total")
	return int(n), err
}

// startFull runs the node on a full file system with a store, or with an empty data directory if
// that is nil. The node must take writes, raise the alarm, and catch up when there is space.
func (d *damager) startFull(ctx context.Context, store []byte) (err error) {
	files := map[string][]byte{}
	if store != nil {
		entries, err := os.ReadDir(d.data)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.Type().IsRegular() {
				files[e.Name()], err = os.ReadFile(filepath.Join(d.data, e.Name()))
				if err != nil {
					return err
				}
			}
		}
		// without space to grow into
		files[boltstore.FileName] = store[:min(len(store), (usedBytes(store)/pageSize+1)*pageSize)]
	}
	if err := child.Tool("mount", "-t", "tmpfs", "-o", "size=32m,mode=700", "tmpfs", d.data); err != nil {
		return err
	}
	defer func() {
		d.End(victim, syscall.SIGKILL, stopTimeout)
		err = errors.Join(err, child.Tool("umount", d.data))
	}()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(d.data, name), content, 0o600); err != nil {
			return err
		}
	}
	filler := filepath.Join(d.data, "filler")
	if err := os.WriteFile(filler, make([]byte, 33<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("cannot fill the file system: %v", err)
	}
	alarms := d.diskAlarms()
	if err := d.startVictim(ctx); err != nil {
		return err
	}
	if err := d.fill(ctx); err != nil {
		return err
	}
	if err := eventually(ctx, func(context.Context) error {
		if d.diskAlarms() == alarms {
			return errors.New("the node has not raised disk_behind")
		}
		return os.Remove(filler)
	}); err != nil {
		return err
	}
	if err := d.awaitCommitted(ctx); err != nil {
		return err
	}
	d.End(victim, syscall.SIGKILL, stopTimeout)
	return d.startVictim(ctx)
}
