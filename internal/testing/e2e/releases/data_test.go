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

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// These tests check that the stored events and revocations of a release reach this version, by
// disk, backup and handover.

// archive is the state that a cluster has acknowledged.
type archive struct {
	t       *testing.T
	mu      sync.Mutex
	events  map[string][]string // by topic: PUBLISHER/NUMBER, each publisher's in order
	states  []string            // the topics of retained events
	revoked []string            // tokens
}

// newArchive returns a cluster of a release that has not been started yet.
func newArchive(t *testing.T, r e2e.Release, nodes int, realm, config string) (*e2e.Cluster, *archive) {
	c := e2e.NewCluster(t, nodes, "--realm", realm, "--config", testutil.TempFile(t, "node.yaml", config),
		"--admin-token-file", testutil.TempFile(t, "token", e2e.ArchiveToken))
	for _, p := range c.Nodes {
		p.Program = r.Program
	}
	return c, &archive{t: t, events: map[string][]string{}}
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
			a.states = append(a.states, state)
		} else {
			a.events[topic] = append(a.events[topic], value)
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
	a.events["com.short"] = []string{name + "/1", name + "/2"}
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
	for topic, acknowledged := range a.events {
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
	return int(p.Metric("kleeblatt_retained_events", "")) == len(a.states)
}

func TestReleaseStoreAndBackupOpen(t *testing.T) { e2e.EachReleaseSince(t, "0.3", storeAndBackupOpen) }

func storeAndBackupOpen(t *testing.T, r e2e.Release) {
	c, a := newArchive(t, r, 1, "realm1,durable,retain-for=30d", e2e.ArchiveConfig)
	p := c.Nodes[0]
	restart := func(program func() (string, error), data string) {
		p.Stop()
		p.Program = program
		p.Data = data
		p.Start()
		c.AwaitMesh()
	}
	older := filepath.Join(t.TempDir(), "older.db")
	newer := filepath.Join(t.TempDir(), "newer.db")
	p.Start()
	c.AwaitMesh()
	a.fill(p, "old")
	p.Operate(r.Program, "backup", older)

	restart(e2e.Build, p.Data)
	a.expect(p, "with the store of the release")
	restart(e2e.Build, t.TempDir())
	if out := p.Operate(e2e.Build, "restore", older); out != fmt.Sprintf("Merged %d records.", 3*e2e.ArchiveRooms+2+1) {
		t.Errorf("restore prints %q", out)
	}
	a.expect(p, "with the backup of the release")

	a.fill(p, "new")
	p.Operate(e2e.Build, "backup", newer)
	p.Operate(r.Program, "backup", older)
	p.Operate(r.Program, "backup", older) // an existing backup may be overwritten
	restart(r.Program, p.Data)
	a.expect(p, "the release with a newer store")
	for _, command := range []func() (string, error){r.Program, e2e.Build} {
		restart(r.Program, t.TempDir())
		p.Operate(command, "restore", newer)
		a.expect(p, "the release with a newer backup")
	}
	data := t.TempDir()
	if err := os.Rename(newer, filepath.Join(data, "store.db")); err != nil {
		t.Fatal(err)
	}
	restart(e2e.Build, data)
	a.expect(p, "with a backup as the store")
}

// twoDisksConfig makes the rooms wait for two disks, which releases since 0.5 support.
var twoDisksConfig = strings.Replace(e2e.ArchiveConfig, "per_topic=1000", "per_topic=1000,max_age=7d,disks=2", 1)

// TestReleaseStoresOfAClusterOpen stops a cluster of each release, and starts this version on its
// stores.
func TestReleaseStoresOfAClusterOpen(t *testing.T) {
	e2e.EachReleaseSince(t, "0.3", func(t *testing.T, r e2e.Release) {
		configs := map[string]string{"durable": e2e.ArchiveConfig}
		if !r.Before("0.5") {
			configs["two disks"] = twoDisksConfig
		}

		for name, config := range configs {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				storesOfClusterOpen(t, r, config)
			})
		}
	})
}

func storesOfClusterOpen(t *testing.T, r e2e.Release, config string) {
	c, a := newArchive(t, r, 3, e2e.DurableRealm, config)
	for _, p := range c.Nodes {
		p.Start()
	}
	c.AwaitMesh()
	a.fill(c.Nodes[0], "old")
	for _, p := range c.Nodes {
		e2e.Eventually(t, p.Name+" has all retained events", func() bool { return a.hasStates(p) })
	}

	c.RestartAllWith(e2e.Build)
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
		"default":   {"realm1", e2e.ArchiveConfig}, // durable, except with release 0.12
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, a := newArchive(t, r, 3, s.realm, s.config)
			if _, err := e2e.Build(); err != nil { // the publishers would fill the histories while it compiles
				t.Fatal(err)
			}
			var urls []string
			for _, p := range c.Nodes {
				p.Start()
				urls = append(urls, p.WS())
			}
			c.AwaitMesh()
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
