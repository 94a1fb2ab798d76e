package roll

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
)

// witness returns a node that has been connected to the node "b", and now sees it in the given
// state.
func witness(b peer.Info) *node {
	n := newNode("a")
	b.Name = "b"
	b.Incarnation.Epoch = 1
	b.Unrouted = true
	n.peers = []peer.Info{b}
	n.Tick()
	return n
}

func TestStartingNodeWaitsForTheSameNodesAsItsPeers(t *testing.T) {
	for name, c := range map[string]struct {
		peer      peer.Info
		after     time.Duration
		isMissing bool
	}{
		"silent":           {peer.Info{State: gossip.Purged}, 24 * time.Hour, true},
		"just crashed":     {peer.Info{State: gossip.Hidden, Refusing: true}, time.Second, true},
		"crashed long ago": {peer.Info{State: gossip.Gone, Refusing: true}, time.Minute, false},
		"shut down":        {peer.Info{State: gossip.Tombstoned}, 0, false},
	} {
		a := witness(c.peer)
		joined := newNode("c")
		restarted := newNode("a")
		a.now += int64(c.after)
		joined.ServeExchange(a.appendWhole(nil))
		restarted.LoadProcesses(a.EncodeProcesses())
		for i, n := range []*node{a, joined, restarted} {
			if slices.Contains(n.MissingNodes(), "b") != c.isMissing {
				t.Errorf("%s: node %d misses %q", name, i, n.MissingNodes())
			}
		}
	}
}

func TestProcessRecordsOfFormat1Load(t *testing.T) {
	n := newNode("a")
	if !n.LoadProcesses([]byte("\xa1b\x07\x07\x00\x00\x00\x05" + "\xa1c\x09\x08\x05\x01\x02\x05")) {
		t.Fatal("the records were refused")
	}
	if !slices.Equal(n.MissingNodes(), []string{"b"}) || !n.HasForgotten("c", 8) {
		t.Errorf("loading format 1 gave the records %+v, want b missing and c forgotten", n.processes.records)
	}
}

func TestRefusingNodeIsDistrustedOnlyIfAccessWasWithdrawn(t *testing.T) {
	for _, wasWithdrawn := range []bool{false, true} {
		a := witness(peer.Info{State: gossip.Gone, Refusing: true})
		b := newNode("b")
		a.now += int64(time.Hour)
		if wasWithdrawn {
			a.MarkCrashedNodesBypassed()
		}
		b.ServeExchange(a.appendWhole(nil))
		if a.HasForgotten("b", 1) != wasWithdrawn || (b.ForgottenCount() > 0) != wasWithdrawn {
			t.Errorf("withdrawn: %v; the records are %+v", wasWithdrawn, a.processes.records)
		}
		if len(a.MissingNodes()) > 0 || !a.Absences()[0].HasCrashed {
			t.Errorf("the absences are %+v, want the refusing node crashed and no node missing", a.Absences())
		}
	}
}

func TestOldDiskDoesNotBringBackANodeThatHasLeft(t *testing.T) {
	n := witness(peer.Info{State: gossip.Tombstoned})
	n.peers = nil
	n.now += int64(30 * 24 * time.Hour)
	n.PeersChanged()
	n.Tick()
	n.LoadProcesses(witness(peer.Info{State: gossip.Hidden}).EncodeProcesses())
	if len(n.Absences()) > 0 {
		t.Errorf("loading old records gave the absences %+v, want none", n.Absences())
	}
}

func TestSavedAddressEndsOnlyTheSavedProcess(t *testing.T) {
	for _, hasMoved := range []bool{false, true} {
		n := newNode("a")
		n.LoadProcesses(witness(peer.Info{State: gossip.Hidden}).EncodeProcesses())
		if hasMoved {
			b := newNode("b")
			b.SetIncarnation(2)
			n.mergeProcesses(b.EncodeProcesses(), false)
		}
		n.MarkSavedPeerEnded("b", false)
		if (len(n.MissingNodes()) > 0) != hasMoved {
			t.Errorf("moved: %v; the node misses %q", hasMoved, n.MissingNodes())
		}
	}
}

func TestOnlyTheOriginalDiskEndsAFailedHandover(t *testing.T) {
	a := newNode("a")
	leaver := newNode("b")
	leaver.SetLocalNode(LocalNode{Incarnation: 1, MayHoldEvents: true, HasDisk: true, HandoverFailed: true})
	a.Merge(leaver.AppendEncoded(nil))
	incarnation := uint64(1)
	restart := func(disk []byte) []byte {
		incarnation++
		b := newNode("b")
		b.SetIncarnation(incarnation)
		b.MergeStored(disk)
		b.Merge(a.AppendEncoded(nil))
		a.Merge(b.AppendEncoded(nil))
		return b.EncodeForDisk()
	}
	restart(restart(nil))
	if !slices.Equal(a.NodeSummary().StrandedNodes, []string{"b"}) {
		t.Error("a new disk has ended the notice")
	}
	restart(leaver.EncodeForDisk())
	if len(a.NodeSummary().StrandedNodes) > 0 {
		t.Error("the original disk has not ended the notice")
	}
}

// FuzzPeerMessages checks that a node stays on its roll and can pass it on, whatever a peer or a
// disk gives it.
func FuzzPeerMessages(f *testing.F) {
	a := witness(peer.Info{State: gossip.Hidden})
	f.Add(a.appendWhole(nil))
	f.Add(a.EncodeProcesses())
	f.Add(a.reportView(nil).encode())
	f.Fuzz(func(t *testing.T, encoded []byte) {
		n := newNode("a")
		n.ServeExchange(encoded)
		n.LoadProcesses(encoded)
		n.ServeRepairStatus(encoded)
		parseViewReport(encoded)
		n.Tick()
		if own := n.processes.get("a"); own == nil || own.state != running ||
			!newNode("b").mergeWhole(n.appendWhole(nil)) {
			t.Errorf("after the peer's message, the records are %+v, want node a running and a state that peers accept",
				n.processes.records)
		}
	})
}

// Two nodes are partitioned while one of them drains.
func TestRestartOfAForgottenNodeStrandsNoEvents(t *testing.T) {
	a := newNode("a")
	for _, name := range []string{"b", "c"} {
		a.peers = append(a.peers,
			peer.Info{Name: name, Incarnation: gossip.Incarnation{Epoch: 1}, State: gossip.Reachable})
		a.ServeExchange(newNode(name).appendWhole(nil))
	}
	a.Tick()
	a.MarkPeerLeaving(Process{"b", 1})
	a.peers = nil
	a.Tick()
	a.ForgetNode("b")
	a.ForgetNode("c")
	a.Tick()

	restarted := newNode("b")
	restarted.SetIncarnation(2)
	restarted.SetLocalNode(LocalNode{Incarnation: 2, MayHoldEvents: true})
	response, _ := restarted.ServeExchange(a.appendWhole(nil))
	a.ServeExchange(response)
	if names := a.NodeSummary().StrandedNodes; len(names) > 0 {
		t.Errorf("reads wait for the handover of %q again", names)
	}
}

func TestOldDiskDoesNotBringBackTheEventsOfARemovedNode(t *testing.T) {
	for name, remove := range map[string]func(*node){
		"handed over": func(n *node) {
			left := holding("b", 1)
			left.state = handedOver
			n.Merge(encode(left))
		},
		"forgotten without an entry": func(n *node) {
			n.entries = nil
			n.ForgetNode("b")
		},
	} {
		n := witness(peer.Info{State: gossip.Tombstoned})
		n.peers = nil
		remove(n)
		n.now += int64(2 * diskNodeEntryRetention)
		n.Tick()
		n.Merge(encode(holding("b", 1)))
		if n.AwaitsNode("b") {
			t.Errorf("%s: reads wait for the node again", name)
		}
	}
}

// replacedRecord is a running process b whose copies are replaced. Release 0.6 reads it as one that
// has discarded many copies.
const replacedRecord = "\xa1b\x01\x01\x00\x00\xcf\x20\x00\x00\x00\x00\x00\x00\x00\x05"

func TestAnyReturnSupersedesAProof(t *testing.T) {
	for name, meet := range map[string]func(*node){
		"a link without an exchange": func(a *node) {
			a.peers = []peer.Info{{Name: "b", Incarnation: gossip.Incarnation{Epoch: 1}, State: gossip.Reachable}}
			a.Tick()
		},
		"the process has received the proof": func(a *node) {
			response, _ := newNode("b").ServeExchange(a.appendWhole(nil))
			a.ServeExchange(response)
		},
	} {
		a := newNode("a")
		oldDisk := newNode("c")
		for _, n := range []*node{a, oldDisk} {
			n.LoadProcesses([]byte(replacedRecord))
			if !n.isReplaced("b") || !strings.Contains(string(n.EncodeProcesses()), replacedRecord) {
				t.Fatalf("the proof does not survive a restart: %+v", n.processes.records)
			}
		}
		meet(a)
		response, _ := a.ServeExchange(oldDisk.appendWhole(nil))
		oldDisk.ServeExchange(response)
		if a.isReplaced("b") || oldDisk.isReplaced("b") {
			t.Errorf("%s: the proof still holds", name)
		}
	}
}
