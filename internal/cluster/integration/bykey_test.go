package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

// keyOwners are the owners of the keys 0, 1, … among the callees a, b and c. They must be the same
// in all releases.
const keyOwners = "bbaaccacbcaccbabababcababaaacb"

// shards are the callees of the procedure p, by their x_shard.
type shards struct {
	*simtest.TenantWorld
	callees map[string]*simtest.Tenant
}

// newShards starts three nodes, with one callee each.
func newShards(t *testing.T, options string) *shards {
	x := &shards{simtest.NewTenantWorld(t, nil, "a", "b", "c"), map[string]*simtest.Tenant{}}
	for node, name := range []string{"a", "b", "c"} {
		x.add(node, name, options)
	}
	return x
}

func (s *shards) add(node int, name, options string) {
	s.callees[name] = s.Join(node, "realm1")
	s.callees[name].Must("[65,", `[64,1,{"invoke":"first","x_shard":%q%s},"p"]`, name, options)
}

// owners calls each key of keyOwners from a node, and returns who was invoked, with - for
// wamp.error.unavailable.
func (s *shards) owners(node int) (owners string) {
	caller := s.Join(node, "realm1")
	for key := range len(keyOwners) {
		if strings.Contains(caller.Request(`[48,%d,{"rkey":%d},"p"]`, key+1, key), wamp.ErrUnavailable) {
			owners += "-"
		}
		for name, c := range s.callees {
			if strings.Contains(c.Take(), "[68,") {
				owners += name
			}
		}
	}
	return owners
}

func (s *shards) expectOwners(want string, nodes ...int) {
	s.T.Helper()
	for _, node := range nodes {
		if got := s.owners(node); got != want {
			s.T.Fatalf("node %d routes the keys to %s, want %s", node, got, want)
		}
	}
}

// expectMoved checks that b's keys, and no others, have moved to the other callees.
func (s *shards) expectMoved(node int) {
	s.T.Helper()
	got := s.owners(node)
	for i := range keyOwners {
		if len(got) != len(keyOwners) || got[i] == 'b' || got[i] == '-' ||
			(keyOwners[i] != 'b' && got[i] != keyOwners[i]) {
			s.T.Fatalf("without b, the keys go from %s to %s", keyOwners, got)
		}
	}
}

func TestRestartedCalleeGetsItsKeysBack(t *testing.T) {
	t.Parallel()
	x := newShards(t, "")
	x.expectOwners(keyOwners, 0, 1, 2)
	x.callees["b"].Leave()
	x.expectMoved(0)
	x.add(2, "b", "")
	x.expectOwners(keyOwners, 0, 1, 2)

	x.add(0, "b", "") // while its previous session is still registered
	x.Start("d", 2)
	for _, n := range x.Nodes[:3] {
		x.SetMember(n, x.Nodes[3], true)
		x.SetMember(x.Nodes[3], n, true)
	}
	x.Advance(2 * time.Second)
	x.expectOwners(keyOwners, 0, 1, 2, 3)

	for _, clients := range x.Clients {
		for _, c := range clients {
			c.Leave()
		}
	}
	expectOnlyRealm1(x.TenantWorld)
}

func TestBusyOwnerMeansUnavailable(t *testing.T) {
	t.Parallel()
	x := newShards(t, `,"concurrency":1`)
	x.expectOwners("b-a-c"+strings.Repeat("-", len(keyOwners)-5), 0)
}

func TestOwnerThatDeclinesMeansUnavailable(t *testing.T) {
	t.Parallel()
	x := newShards(t, "")
	x.callees["b"].Leave()
	b := x.Join(1, "realm1")
	caller := x.Join(0, "realm1")
	b.Leave()
	b = &simtest.Tenant{Client: b.Loop.Connect(wamp.JSON, 1<<24)}
	x.Clients[b.Loop][b.Conn] = b
	b.Must("[2,", `[1,"realm1",{"roles":{"callee":{"features":{"call_reroute":true}}}}]`)
	b.Must("[65,", `[64,1,{"invoke":"first","x_shard":"b"},"p"]`)
	caller.Request(`[48,1,{"rkey":0},"p"]`)
	b.Request(`[8,68,1,{},%q]`, wamp.ErrUnavailable)
	expectReceived(t, caller, `"wamp.error.unavailable",["cannot call \"p\": the callee that owns this rkey is busy`)
}

// The caller's node still lists the callee, whose own node knows that it has left.
func TestCallThatReachesADepartedOwnerGoesToTheNextOne(t *testing.T) {
	t.Parallel()
	x := newShards(t, "")
	caller := x.Join(0, "realm1")
	x.Hold("b", "a")
	x.callees["b"].Leave()
	caller.Request(`[48,1,{"rkey":0},"p",["first"]]`)
	x.Release("b", "a")
	x.Run()
	caller.Request(`[48,2,{"rkey":0},"p",["second"]]`)
	if a, c := x.callees["a"].Take(),
		x.callees["c"].Take(); strings.Count(a, "[68,") != 2 && strings.Count(c, "[68,") != 2 {
		t.Errorf("a got %q, and c got %q", a, c)
	}
}

func TestKeysMoveOnlyWhenTheOwnersNodeIsHidden(t *testing.T) {
	t.Parallel()
	x := newShards(t, "")
	x.Isolated["b"] = true
	x.Advance(5 * time.Second)
	x.expectOwners(strings.ReplaceAll(keyOwners, "b", "-"), 0)
	x.SetPartitioned(x.Nodes[1], true)
	x.Advance(time.Second)
	x.expectMoved(0)
	x.SetPartitioned(x.Nodes[1], false)
	x.Advance(10 * time.Second)
	x.expectOwners(keyOwners, 0, 1, 2)
}

func TestEmptyShardIsRefused(t *testing.T) {
	t.Parallel()
	simtest.NewTenantWorld(t, nil, "a").Join(0, "realm1").Must(wamp.ErrInvalidArgument, `[64,1,{"x_shard":""},"p"]`)
}
