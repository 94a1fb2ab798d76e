package integration

import (
	"strings"
	"testing"
	"time"
)

func TestOutdatedCopyOnAFullNodeDoesNotMoveItsTopic(t *testing.T) {
	w := newDiskWorld(t)
	w.events = 3
	replicas, _ := w.with("a", "b", "c").placeRoom()
	healthy := replicas[0]
	full := replicas[1]
	text := strings.Repeat("x", 10_000)
	w.publishVia(healthy, text, text, text)
	w.Advance(time.Second)
	w.kill(full)
	w.publishVia(healthy, text, text)
	w.syncedBudget[full.Name()] = 48 << 10
	w.with(full.Name()).Advance(repairTime)
	w.Latency = 100 * time.Millisecond
	for range repairTime / w.Latency {
		w.Advance(w.Latency)
		if stats(healthy).UnderReplicatedTopics != 0 {
			t.Fatal("the topic counts as under-replicated, although a stand-in has it")
		}
	}
}

func TestTopicsReturnToARepairedDiskWithOutdatedCopies(t *testing.T) {
	w := newDiskWorld(t)
	w.with("a", "b", "c").publishToRooms(w.live[0], "old")
	w.fill(w.node("b"))
	w.publishToRooms(w.live[0], "new")
	w.Advance(repairTime)
	w.expectTwoDisks("new", "b")
	w.repairDisk("b")
	w.expectTwoDisks("old")
	w.expectTwoDisks("new")
}
