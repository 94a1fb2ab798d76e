package pertopic

import (
	"testing"

	"kleeblatt/internal/route"
)

// A peer that seems to have no events is no longer skipped, without a trial of its capacity.
func TestInventoryInAFullResponseShowsThatTheCopyHasEvents(t *testing.T) {
	log := newCopy(route.TopicLimits{Events: 10, Bytes: 100}, attempt(1, 1, 1, 1), attempt(2, 2, 1, 1))
	topic := &Topic{eventLog: *log.eventLog, limits: log.limits}
	v := new(Histories).inventoryOf(Key{}, topic, 0)
	if from, _ := v.firstLacking(topic, 0, log.wallMillis); from != topic.records[1].Stamp {
		t.Errorf("the inventory lists %d events, want only the first", len(v.eventHashes)/eventHashBytes)
	}
}
