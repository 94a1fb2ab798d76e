package integration

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
)

func TestBackupIsRestoredUnderTheShorterLifetimes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		was, is      time.Duration
		withSettings bool
		want         string
		expired      int
	}{
		{"raised", 2 * time.Hour, 0, true, "new", 2},
		{"lowered", 0, 2 * time.Hour, true, "new", 2},
		{"raised, with a backup of 0.3", 2 * time.Hour, 0, false, "old new", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newDurableWorld(t)
			w.change = func(x *simnode.Config) {
				x.RetainFor = c.was
				x.TopicHistories[0].MaxAge = c.was
			}
			w.start("a")
			for i, value := range []string{"old", "new"} {
				w.Advance(time.Duration(i) * time.Hour)
				w.retain("a", []string{"t.1", "t.2"}[i], value)
				w.publish("a", "realm1", "", "room.1", value)
			}
			backup := slices.DeleteFunc(w.backup("a"), func(r durable.Record) bool {
				return !c.withSettings && !durable.IsDataKey(r.Key)
			})
			w.stop("a")
			w.Advance(90 * time.Minute)
			w.change = func(x *simnode.Config) {
				x.RetainFor = c.is
				x.TopicHistories[0].MaxAge = c.is
			}
			w.start("x")
			if r := w.restore("x", backup); r != (cluster.MergeResult{Merged: 4, Expired: c.expired}) {
				t.Errorf("the result is %+v", r)
			}
			w.expect(c.want)
			w.expectHistory("room.1", c.want)
		})
	}
}

func TestOldBackupLeavesNoGapInAHistory(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("x", 400)
	limit := func(c *simnode.Config) {
		c.TopicHistories[0].Events = 10
		c.TopicHistories[0].Bytes = 1200
	}
	source := newDurableWorld(t)
	source.change = limit
	source.start("a")
	source.publish("a", "realm1", "", "room.1", "1")
	older := source.backup("a")
	source.publish("a", "realm1", "", "room.1", "2"+large, "3"+large, "4"+large)
	newer := source.backup("a")
	for _, order := range [][2][]durable.Record{{older, newer}, {newer, older}} {
		for _, target := range []string{"x", "y", "z"} {
			w := newDurableWorld(t)
			w.change = limit
			w.start("x", "y", "z")
			w.restore(target, order[0])
			w.stop("x", "y", "z")
			w.start("x", "y", "z")
			w.restore("x", order[1])
			w.expectHistory("room.1", "3"+large+" 4"+large)
		}
	}
}

func TestRestoreUndoesALimitThatALaterBackupRecords(t *testing.T) {
	t.Parallel()
	source := newDurableWorld(t, "a")
	source.publish("a", "realm1", "", "room.1", "1", "2", "3")
	older := source.backup("a")
	source.stop("a")
	source.change = func(c *simnode.Config) { c.TopicHistories[0].Events = 1 }
	source.start("a")
	newer := source.backup("a")
	for _, order := range [][2][]durable.Record{{older, newer}, {newer, older}} {
		w := newDurableWorld(t, "x", "y")
		w.restore("x", order[0])
		w.restore("y", order[1])
		w.expectHistory("room.1", "1 2 3")
	}
}

func (w *durableWorld) clearHistory(node, topic string) error {
	result := errors.New("no response")
	w.node(node).Later(0, func() {
		w.node(node).Cluster().ClearTopicHistory("realm1", topic, "", func(err error) { result = err })
	})
	w.Advance(100 * time.Millisecond)
	return result
}

func TestClearedHistoryStaysClearedWithAnOlderBackup(t *testing.T) {
	t.Parallel()
	source := newDurableWorld(t, "a")
	source.publish("a", "realm1", "", "room.1", "1", "2")
	source.publish("a", "realm1", "", "room.2", "1", "2")
	older := source.backup("a")
	if err := errors.Join(source.clearHistory("a", "room.1"), source.clearHistory("a", "room.2")); err != nil {
		t.Fatal(err)
	}
	source.publish("a", "realm1", "", "room.2", "3")
	newer := source.backup("a")
	for _, order := range [][2][]durable.Record{{older, newer}, {newer, older}} {
		for _, target := range []string{"x", "y", "z"} {
			w := newDurableWorld(t, "x", "y", "z")
			w.restore(target, order[0])
			w.crash()
			w.start("x", "y", "z")
			if r := w.restore("x", order[1]); r.OverLimit+r.Expired+r.Skipped != 0 {
				t.Errorf("the result is %+v", r)
			}
			w.expectHistory("room.1", "")
			w.expectHistory("room.2", "3")
		}
	}
	if r := source.restore("a", older); r != (cluster.MergeResult{Merged: 4, Outdated: 4}) {
		t.Errorf("on the node that has cleared them, the result is %+v", r)
	}
}

func TestBackupDoesNotListOtherNodes(t *testing.T) {
	t.Parallel()
	source := newDurableWorld(t, "a", "b")
	source.fill("a")
	for _, records := range [][]durable.Record{source.backup("a"), source.disks["a"].Records()} {
		w := newDurableWorld(t, "x")
		w.restore("x", records)
		w.Advance(time.Minute)
		if absent := w.node("x").Cluster().Report().Histories.AbsentNodes; absent != nil {
			t.Errorf("after the restore, %q are absent", absent)
		}
	}
	if i := slices.IndexFunc(source.backup("a"), func(r durable.Record) bool {
		return !durable.BelongsInBackup(r.Key)
	}); i >= 0 {
		t.Errorf("record %d describes the store", i)
	}
}

func TestRestoreWaitsUntilThePeersHaveItsBans(t *testing.T) {
	t.Parallel()
	source := newDurableWorld(t, "a")
	source.fill("a")
	backup := durable.SortByKey(source.backup("a"))
	banned := &auth.Principal{AuthID: joe.ID, AuthProvider: auth.ProviderToken}

	tests := []struct {
		name            string
		disturb         func(w *durableWorld)
		wantBanning     []string
		wantUnconfirmed []string
	}{
		{"without a fault", func(*durableWorld) {}, []string{"x", "y", "z"}, nil},
		{
			"with a silent node", func(w *durableWorld) { w.Isolated["z"] = true },
			[]string{"x", "y"}, []string{"z"},
		},
		{
			"with an absent node",
			func(w *durableWorld) {
				w.SetPartitioned(w.node("z"), true)
				w.Advance(20 * time.Second)
			},
			[]string{"x", "y"}, []string{"z"},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newDurableWorld(t, "x", "y", "z")
			tt.disturb(w)

			var banning, unconfirmed []string
			w.node("x").Later(0, func() {
				w.node("x").Cluster().RestoreAndConfirm(backup, func(_ cluster.MergeResult, names []string) {
					unconfirmed = names
					banning = slices.DeleteFunc(w.names(), func(name string) bool {
						return !w.node(name).Realms().Revoked(joe.Realm, banned)
					})
				})
			})
			w.Advance(3 * time.Second)

			// An unconfirmed node may have got the ban from another peer.
			banning = slices.DeleteFunc(banning, func(name string) bool { return slices.Contains(unconfirmed, name) })
			if !slices.Equal(banning, tt.wantBanning) {
				t.Errorf("when the restore ended, %q had the ban, want %q", banning, tt.wantBanning)
			}
			if !slices.Equal(unconfirmed, tt.wantUnconfirmed) {
				t.Errorf("the restore reports %q as unconfirmed, want %q", unconfirmed, tt.wantUnconfirmed)
			}
		})
	}
}
