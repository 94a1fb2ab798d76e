package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
)

// archivingDisk keeps what is set aside.
type archivingDisk struct {
	durable.MemoryStorage
	aside []durable.Record
}

func (d *archivingDisk) Replace(records []durable.Record, setAside bool) error {
	if setAside {
		d.aside = d.Records()
	}
	return d.MemoryStorage.Replace(records, setAside)
}

func (w *durableWorld) restore(node string, records []durable.Record) (result cluster.MergeResult) {
	for part := range durable.SplitBackup(records, 8, 1<<20) {
		w.node(node).Later(0, func() {
			w.node(node).Cluster().Restore(part, func(r cluster.MergeResult) {
				result.Merged += r.Merged
				result.Expired += r.Expired
				result.Outdated += r.Outdated
				result.OverLimit += r.OverLimit
				result.Skipped += r.Skipped
			})
		})
		w.Run()
		w.Advance(time.Second)
	}
	return result
}

func (w *durableWorld) backup(node string) []durable.Record {
	w.T.Helper()
	snapshot, err := w.node(node).Cluster().Backup()
	if err != nil {
		w.T.Fatal(err)
	}
	return snapshot()
}

func TestTopicAtItsByteLimitSetsNothingAside(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t)
	disk := new(archivingDisk)
	w.change = func(c *simnode.Config) {
		c.Storage = disk
		c.TopicHistories[0].Bytes = 2500
	}
	w.start("a")
	event := strings.Repeat("1", 1000)
	w.publish("a", "realm1", "", "room.0", event, event, event, event)
	w.Advance(time.Minute)

	w.stop("a")
	w.start("a")

	if cause := w.node("a").Cluster().Report().Storage.SetAsideCause; cause != "" {
		t.Errorf("a restart with the same configuration set the store aside: %s", cause)
	}
}

func TestConfigurationDiscardsNothingWithoutACopy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cause  string // "": nothing is set aside
		change func(*simnode.Config)
	}{
		{"", func(*simnode.Config) {}},
		{"", func(c *simnode.Config) {
			c.RetainFor = 0
			c.Histories[0].Events = 9
			c.TopicHistories[0].MaxAge = 0
		}},
		{`retain_for of realm "realm1" is shorter: 2`, func(c *simnode.Config) { c.RetainFor = time.Second }},
		{`retain_for of realm "realm1" is shorter: 2`, func(c *simnode.Config) { c.RetainFor = time.Hour }},
		{"no longer configured: 3", func(c *simnode.Config) { c.Histories = nil }},
		{"no longer configured: 24", func(c *simnode.Config) { c.TopicHistories = nil }},
		{"is lower: 2", func(c *simnode.Config) { c.Histories[0].Events = 1 }},
		{"is lower: 16", func(c *simnode.Config) { c.TopicHistories[0].Events = 1 }},
		{"is shorter: 24", func(c *simnode.Config) { c.TopicHistories[0].MaxAge = time.Hour }},
		{"up to 24 ", func(c *simnode.Config) { c.TopicHistories[0].MaxAge = time.Second }},
	} {
		for _, reload := range []bool{false, true} {
			if reload && strings.Contains(c.cause, "retain_for") {
				continue // it takes a restart
			}
			w := newDurableWorld(t)
			disk := new(archivingDisk)
			var config simnode.Config
			usual := func(x *simnode.Config) { x.Storage, config = disk, *x }
			w.change = usual
			w.start("a")
			w.fill("a")
			if reload { // the events are not committed yet
				config.Histories, config.TopicHistories = append([]route.HistoryConfig{}, config.Histories...),
					append(route.TopicHistories{}, config.TopicHistories...)
				c.change(&config)
				realm := route.RealmConfig{
					Name:           "realm1",
					Durable:        true,
					RetainFor:      24 * time.Hour,
					Histories:      config.Histories,
					TopicHistories: config.TopicHistories,
				}
				tenants := []route.RealmTemplate{
					{Pattern: "tenant.*", RealmConfig: route.RealmConfig{Durable: true, RetainFor: 24 * time.Hour}},
				}
				w.node("a").Later(0, func() {
					w.node("a").Cluster().ReloadRealms([]route.RealmConfig{realm}, tenants, nil)
				})
				w.Run()
			} else {
				w.Advance(time.Minute)
				w.stop("a")
				w.change = func(x *simnode.Config) {
					usual(x)
					c.change(x)
				}
				w.start("a")
			}
			w.Advance(2 * time.Minute)
			if cause := w.node("a").Cluster().Report().Storage.SetAsideCause; !strings.Contains(cause, c.cause) ||
				(cause == "") != (c.cause == "") {
				t.Errorf("reload %v: the cause is %q, want %q", reload, cause, c.cause)
			}
			if c.cause == "" {
				continue
			}
			w.stop("a")
			w.change = usual
			w.start("a")
			w.restore("a", disk.aside)
			w.expectFilled()
			if disk.SetAsideCount != 1 {
				t.Errorf("%s, reload %v: the store was set aside %d times", c.cause, reload, disk.SetAsideCount)
			}
		}
	}
}

func TestOrdinaryExpirySetsNothingAside(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a")
	w.fill("a")
	backup := w.backup("a")
	w.stop("a")
	w.Advance(25 * time.Hour)
	w.start("a")
	w.expectAlarms("a", "")
	if r := w.restore("a", backup); r.Expired != 2+1+3*rooms || r.Merged != r.Expired+3 || r.Outdated+r.OverLimit != 0 {
		t.Errorf("the result of the restore is %+v", r)
	}
}
