package history

import (
	"fmt"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// Events that a wrong clock has dated must not keep the newer ones out of a full history.
func TestDatesInTheFutureDisplaceNoNewerEvent(t *testing.T) {
	const wallMillis, wall, future = 1_700_000_000_000, 1_700_000_000_000_000, 1_800_000_000_000_000
	realm := new(route.Realm)
	config := &route.HistoryConfig{Topic: "t", Events: 2}

	record := func(s *Store, id uint64, date int64) {
		f := numberedFrame(id)
		f.Flags |= wire.FlagDated
		f.Date = date
		s.Record(wallMillis, f, []*topics.Entry{{ID: 1}})
	}
	misdated := []*topics.HistoryEvent{{ID: 1, Date: future}, {ID: 2, Date: future + 1}}

	for name, addMisdated := range map[string]func(*Store){
		"restored": func(s *Store) { s.Restore(realm, config, misdated) },
		"fetched":  func(s *Store) { s.Merge(realm, config, WithoutDatesAfter(misdated, wall)) },
		"received": func(s *Store) {
			record(s, 1, future)
			record(s, 2, future+1)
		},
	} {
		var s Store
		s.Bind(s.Start(realm, config), 1)

		addMisdated(&s)
		record(&s, 3, wall)

		var ids []uint64
		for _, e := range s.Events(realm, config) {
			ids = append(ids, e.ID)
		}
		if got := fmt.Sprint(ids); got != "[2 3]" {
			t.Errorf("%s: the history has the events %s, want [2 3]", name, got)
		}
	}
}
