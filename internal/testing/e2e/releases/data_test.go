//go:build unix

package releases

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/client"
	"kleeblatt/internal/store/boltstore"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// These tests check that the stored events and revocations of a release reach this version, by
// disk, backup and handover.

// archive is the state that a cluster has acknowledged. The exported fields are recorded.
type archive struct {
	t       *testing.T
	mu      sync.Mutex
	Events  map[string][]string // by topic: PUBLISHER/NUMBER, each publisher's in order
	States  []string            // the topics of retained events
	Backup  []byte
	revoked []string // tokens, which expire too soon for a recording
}

// newArchive returns a cluster that has not been started yet.
func newArchive(t *testing.T, nodes int, realm, config string) (*e2e.Cluster, *archive) {
	c := e2e.NewCluster(t, nodes, "--realm", realm, "--config", testutil.TempFile(t, "node.yaml", config),
		"--admin-token-file", testutil.TempFile(t, "token", e2e.ArchiveToken))
	return c, &archive{t: t, Events: map[string][]string{}}
}

// write publishes to the plain history and to a room, and retains an event. Any goroutine may call
// it.
func (a *archive) write(ctx context.Context, c *client.Client, publisher string, n int) error {
	value := fmt.Sprint(publisher, "/", n)
	state := fmt.Sprint("com.state.", publisher, ".", n)
	for _, topic := range []string{"com.log", fmt.Sprint("com.room.", n%e2e.ArchiveRooms), state} {
		if _, err := c.Publish(ctx, topic, client.Args(value),
			&client.PublishOptions{Once: true, Retain: topic == state}); err != nil {
			return err
		}
		a.mu.Lock()
		if topic == state {
			a.States = append(a.States, state)
		} else {
			a.Events[topic] = append(a.Events[topic], value)
		}
		a.mu.Unlock()
	}
	return nil
}

// fill creates state of every kind through a node.
func (a *archive) fill(p *e2e.Node, name string) {
	t := a.t
	t.Helper()
	c := e2e.Connect(t, client.Config{NoReconnect: true}, p.WS())
	defer c.Close()
	for n := range e2e.ArchiveRooms {
		if err := a.write(t.Context(), c, name, n); err != nil {
			t.Fatal(err)
		}
	}
	a.Events["com.short"] = []string{name + "/1", name + "/2"}
	for n := range 3 {
		e2e.Publish(t, c, "com.short", fmt.Sprint(name, "/", n))
	}
	a.revoked = append(a.revoked, p.BanUser(name))
}

// expect checks that a node serves everything.
func (a *archive) expect(p *e2e.Node, when string) {
	t := a.t
	t.Helper()
	c := e2e.Connect(t, client.Config{NoReconnect: true}, p.WS())
	defer c.Close()
	byPublisher := func(a, b string) int { return strings.Compare(filepath.Dir(a), filepath.Dir(b)) }
	for topic, acknowledged := range a.Events {
		e2e.Subscribe(t, c, topic)
		found, _ := e2e.Call(t, c, "wamp.subscription.lookup", topic)
		var id uint64
		fmt.Sscanf(found, "[%d]", &id)
		var events []struct{ Args [1]string }
		result, err := e2e.Call(t, c, wamp.ProcedureGetEvents, id)
		if err != nil || json.Unmarshal([]byte(result), &events) != nil {
			t.Fatalf("%s: %s cannot read %s: %.200s, %v", when, p.Name, topic, result, err)
		}
		var got []string
		for _, e := range events {
			got = append(got, e.Args[0])
		}
		slices.SortStableFunc(got, byPublisher)
		slices.SortStableFunc(acknowledged, byPublisher)
		if !slices.Equal(got, acknowledged) {
			missing := slices.DeleteFunc(slices.Clone(acknowledged), func(value string) bool {
				return slices.Contains(got, value)
			})
			t.Errorf("%s: %s has %d of %d events of %s, or another order. It lacks %q",
				when, p.Name, len(got), len(acknowledged), topic, missing)
		}
	}
	e2e.Eventually(t, when+": "+p.Name+" has all retained events", func() bool { return a.hasStates(p) })
	p.ExpectBanned(a.revoked)
}

func (a *archive) hasStates(p *e2e.Node) bool {
	return int(p.Metric("kleeblatt_retained_events", "")) == len(a.States)
}

func TestReleaseStoreAndBackupOpen(t *testing.T) { e2e.EachReleaseSince(t, "0.3", storeAndBackupOpen) }

// agingRealm has a lifetime, which is stored with the data, but outlasts the recordings.
const agingRealm = "realm1,durable,retain-for=36500d"

func restartIn(c *e2e.Cluster, program func() (string, error), data string) {
	c.StopAll()
	c.Nodes[0].Data = data
	c.StartAllWith(program)
}

func storeAndBackupOpen(t *testing.T, r e2e.Release) {
	c, a := newArchive(t, 1, agingRealm, e2e.ArchiveConfig)
	p := c.Nodes[0]
	upgradeFrom(c, r, "store", a, func() {
		a.fill(p, "old")

		path := filepath.Join(t.TempDir(), "backup.db")
		p.Operate(r.Program, "backup", path)
		var err error
		a.Backup, err = os.ReadFile(path)
		must(t, "read the backup", err)
	})
	a.expect(p, "with the store of the release")

	backup := testutil.TempFile(t, "backup.db", string(a.Backup))
	expectStoredBan(t, backup, "old")
	restartIn(c, e2e.Build, t.TempDir())
	const events = 3*e2e.ArchiveRooms + 2
	out := p.Operate(e2e.Build, "restore", backup)
	lacksOnlyExpiredBan := strings.HasPrefix(out,
		fmt.Sprintf("Merged %d records.\nDropped 1 that have expired.", events))
	if out != fmt.Sprintf("Merged %d records.", events+1) && !lacksOnlyExpiredBan {
		t.Errorf("restore prints %q, want %d events and a revocation", out, events)
	}
	a.expect(p, "with the backup of the release")
}

// expectStoredBan decodes the revocation of a user in a file. A login cannot show a recorded one,
// because it has expired with the user's tokens.
func expectStoredBan(t *testing.T, path, user string) {
	t.Helper()
	file, err := boltstore.Inspect(path)
	must(t, "inspect "+path, err)

	var got []revocation.Key
	for _, r := range file.Records {
		if kind, _, _ := durable.ParseKey(r.Key); kind == durable.KindRevocation {
			entries, err := revocation.ParseEntries([]byte(r.Value))
			must(t, "decode a revocation", err)
			got = append(got, entries[0].Key)
		}
	}
	if want := []revocation.Key{{Realm: "realm1", Kind: revocation.User, ID: user}}; !slices.Equal(got, want) {
		t.Errorf("%s has the revocations %v, want %v", path, got, want)
	}
}

// TestReleaseOpensNewerStoreAndBackup rolls a node back to the last release.
func TestReleaseOpensNewerStoreAndBackup(t *testing.T) {
	t.Parallel()
	last := e2e.LastRelease.Program
	c, a := newArchive(t, 1, agingRealm, e2e.ArchiveConfig)
	p := c.Nodes[0]
	c.StartAllWith(last)
	a.fill(p, "old")
	c.RestartAllWith(e2e.Build)
	a.fill(p, "new")

	older := filepath.Join(t.TempDir(), "older.db")
	newer := filepath.Join(t.TempDir(), "newer.db")
	p.Operate(e2e.Build, "backup", newer)
	p.Operate(last, "backup", older)
	p.Operate(last, "backup", older) // an existing backup may be overwritten

	c.RestartAllWith(last)
	a.expect(p, "the release with a newer store")
	for _, command := range []func() (string, error){last, e2e.Build} {
		restartIn(c, last, t.TempDir())
		p.Operate(command, "restore", newer)
		a.expect(p, "the release with a newer backup")
	}

	data := t.TempDir()
	must(t, "move the backup", os.Rename(newer, filepath.Join(data, "store.db")))
	restartIn(c, e2e.Build, data)
	a.expect(p, "with a backup as the store")
}

// twoDisksConfig makes the rooms wait for two disks, which releases since 0.5 support.
var twoDisksConfig = strings.Replace(e2e.ArchiveConfig, "per_topic=1000", "per_topic=1000,max_age=365d,disks=2", 1)

// TestReleaseStoresOfAClusterOpen stops a cluster of each release, and starts this version on its
// stores.
func TestReleaseStoresOfAClusterOpen(t *testing.T) {
	e2e.EachReleaseSince(t, "0.3", func(t *testing.T, r e2e.Release) {
		configs := map[string]string{"cluster": e2e.ArchiveConfig}
		if !r.Before("0.5") {
			configs["disks"] = twoDisksConfig
		}

		for name, config := range configs {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				storesOfClusterOpen(t, r, name, config)
			})
		}
	})
}

func storesOfClusterOpen(t *testing.T, r e2e.Release, name, config string) {
	c, a := newArchive(t, 3, e2e.DurableRealm, config)
	upgradeFrom(c, r, name, a, func() {
		a.fill(c.Nodes[0], "old")
		for _, p := range c.Nodes {
			e2e.Eventually(t, p.Name+" has all retained events", func() bool { return a.hasStates(p) })
		}
	})

	for _, p := range c.Nodes {
		a.expect(p, "after the upgrade")
	}
}

func TestReleaseRollingUpgradeLosesNothing(t *testing.T) {
	t.Parallel()
	rollingUpgrade(t, e2e.LastRelease)
}

func TestRollingRestartLosesNothing(t *testing.T) {
	t.Parallel()
	rollingUpgrade(t, e2e.ThisRelease)
}

func rollingUpgrade(t *testing.T, r e2e.Release) {
	for name, s := range map[string]struct{ realm, config string }{
		"durable":   {e2e.DurableRealm, e2e.ArchiveConfig},
		"in memory": {e2e.MemoryRealm, e2e.ArchiveConfig},
		"two disks": {e2e.DurableRealm, twoDisksConfig},
		"default":   {"realm1", e2e.ArchiveConfig},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, a := newArchive(t, 3, s.realm, s.config)
			if _, err := e2e.Build(); err != nil { // the publishers would fill the histories while it compiles
				t.Fatal(err)
			}
			var urls []string
			for _, p := range c.Nodes {
				urls = append(urls, p.WS())
			}
			c.StartAllWith(r.Program)
			a.fill(c.Nodes[0], "before")

			var publishers sync.WaitGroup
			running, stop := context.WithCancel(t.Context())
			defer publishers.Wait()
			defer stop()
			for i, p := range c.Nodes {
				publisher := e2e.Connect(t, client.Config{MoveOnDrain: true}, slices.Concat(urls[i:], urls[:i])...)
				publishers.Go(func() {
					pace := time.NewTicker(40 * time.Millisecond) // the histories must not reach their limits
					defer pace.Stop()
					for n := 0; running.Err() == nil; n++ {
						ctx, cancel := e2e.Context(t)
						err := a.write(ctx, publisher, p.Name, n)
						cancel()
						if err != nil {
							t.Errorf("publication %d of %s: %v", n, p.Name, err)
							return
						}
						<-pace.C
					}
				})
			}
			upgradeAndRollBackWithWait(c, a, r)
			stop()
			publishers.Wait()
			for _, p := range c.Nodes {
				a.expect(p, "after the rollout")
			}
		})
	}
}

func restartWith(p *e2e.Node, program func() (string, error)) {
	p.Stop()
	p.Program = program
	p.Start()
}

// upgradeAndRollBackWithWait follows the manual: after each restart, it runs only the kleeblatt
// wait that is installed on that node.
func upgradeAndRollBackWithWait(c *e2e.Cluster, a *archive, r e2e.Release) {
	for _, p := range c.Nodes {
		restartWith(p, e2e.Build)
		p.Operate(e2e.Build, "wait", "--timeout", "1m")
	}

	a.revoked = append(a.revoked, c.Nodes[0].BanUser("after the upgrade"))
	for _, p := range c.Nodes {
		restartWith(p, r.Program)
		p.Operate(r.Program, "wait", "--timeout", "1m")
	}
}
