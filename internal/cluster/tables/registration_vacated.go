package tables

import (
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// A procedure is vacant when a graceful shutdown has removed its last callee, which is expected to
// register on another node. Each node lists such procedures in route.Snapshot.Vacated, until a
// callee registers or vacancyDuration has passed.

// vacancyDuration covers the first reconnect attempts of common libraries.
const vacancyDuration = int64(10 * time.Second)

// vacancies is the state behind route.Snapshot.Vacated.
type vacancies struct {
	isLeaving  [topics.MaxNodes]bool // by slot
	queue      []vacancy             // in the order of expiry; may include vacancies that have ended
	lastSerial uint64
}

type vacancy struct {
	key tableKey
	// serial is the id of the entry in the index, which tells it from a later vacancy of the key.
	serial    uint64
	expiresAt int64 // 0 until the next Tick, which knows the time
}

// SetLeaving records whether a node is shutting down gracefully. Slot 0 is the local node.
func (t *Tables) SetLeaving(node route.NodeSlot, isLeaving bool) {
	t.vacancies.isLeaving[node] = isLeaving
}

// noteVacancy is called when a callee on the node has been removed from the procedure k.
func (t *Tables) noteVacancy(k tableKey, node route.NodeSlot) {
	v := &t.vacancies
	if !v.isLeaving[node] || t.registration(k) != nil {
		return
	}

	v.lastSerial++
	v.queue = append(v.queue, vacancy{key: k, serial: v.lastSerial})
	t.wakeAt = 1

	s := &t.draftSnapshots[k.realmIndex]
	s.Vacated = s.Vacated.WithCallee(k.procedure(), v.lastSerial, wamp.Single, procedures.Callee{})
}

func (t *Tables) endVacancy(k tableKey) {
	if s := &t.draftSnapshots[k.realmIndex]; s.Vacated.Get(k.procedure()) != nil {
		s.Vacated = s.Vacated.WithoutCallee(k.procedure(), 0, 0)
		t.markDraftDirty(k.realmIndex)
	}
}

// expireVacancies ends the vacancies that are due, and schedules a Tick for the next one.
func (t *Tables) expireVacancies(now int64) {
	v := &t.vacancies
	for i := len(v.queue) - 1; i >= 0 && v.queue[i].expiresAt == 0; i-- {
		v.queue[i].expiresAt = now + vacancyDuration
	}

	for ; len(v.queue) > 0 && v.queue[0].expiresAt <= now; v.queue = v.queue[1:] {
		k := v.queue[0].key
		if r := t.draftSnapshots[k.realmIndex].Vacated.Get(k.procedure()); r != nil && r.ID == v.queue[0].serial {
			t.endVacancy(k)
		}
	}

	if len(v.queue) == 0 {
		v.queue = nil
		return
	}
	t.wakeAt = v.queue[0].expiresAt
}

func (k tableKey) procedure() procedures.Key { return procedures.Key{Match: k.match, Procedure: k.uri} }
