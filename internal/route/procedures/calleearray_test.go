package procedures

import (
	"runtime"
	"slices"
	"testing"

	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

// Every edit, of the latest version or an earlier one, gives the result of sorting the whole list
// again, and leaves all other versions unchanged.
func TestVersionsShareCalleesSafely(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		next := uint64(rapid.IntRange(2, 40).Draw(t, "callees"))
		versions := []*Index{withCallees(wamp.RoundRobin, int(next))}
		lists := [][]Callee{slices.Clone(versions[0].Get(shared).Callees)}

		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			index := versions[len(versions)-1]
			if rapid.IntRange(0, 5).Draw(t, "branch") == 0 {
				index = rapid.SampledFrom(versions).Draw(t, "version")
			}
			picks(index, rapid.IntRange(0, 3).Draw(t, "calls"))

			previous := index.Get(shared)
			list := slices.Clone(previous.Callees)
			step := rapid.IntRange(0, 19).Draw(t, "step")
			if step < 10 && len(list) > 1 {
				at := []int{0, len(list) - 1, rapid.IntRange(0, len(list)-1).Draw(t, "at")}[step%3]
				index = index.WithoutCallee(shared, 0, list[at].Session)
				list = slices.Delete(list, at, at+1)
			} else {
				next++
				c := Callee{Session: next, Order: next, Invoke: wamp.RoundRobin, Superseded: step == 19}
				if step == 18 {
					c.Invoke = wamp.Last
				}
				if step%4 == 0 {
					c.Order = rapid.Uint64Range(0, next).Draw(t, "order")
				}
				index = index.WithCallee(shared, 9, c.Invoke, c)
				list = append(list, c)
			}

			got := index.Get(shared)
			want := previous.withCallees(list)
			if !slices.Equal(got.Callees, want.Callees) {
				t.Fatalf("after an edit, the callees are %+v, want %+v", got.Callees, want.Callees)
			}
			if got.activeCalleeCount != want.activeCalleeCount {
				t.Fatalf("after an edit, %v callees are active, want %v", got.activeCalleeCount, want.activeCalleeCount)
			}
			if got.Invoke != want.Invoke {
				t.Fatalf("after an edit, the policy is %v, want %v", got.Invoke, want.Invoke)
			}
			if got.Created != want.Created {
				t.Fatalf("after an edit, the creation time is %v, want %v", got.Created, want.Created)
			}

			if previous.Invoke == wamp.RoundRobin && got.Invoke == previous.Invoke {
				turn := previous.roundRobinCounter.Load()
				active := uint64(got.activeCalleeCount)
				gotNext := (turn + got.roundRobinOffset) % active
				wantNext := (turn + want.roundRobinOffset) % active
				if gotNext != wantNext {
					t.Fatalf("after an edit, callee %v is next, want %v", gotNext, wantNext)
				}
			}

			if key := next * 7919; *got.PickByKey(key, nil) != *want.PickByKey(key, nil) {
				t.Fatalf("key %v has another owner than in a newly sorted list", key)
			}

			versions = append(versions, index)
			lists = append(lists, want.Callees)
		}

		for i, index := range versions {
			if !slices.Equal(index.Get(shared).Callees, lists[i]) {
				t.Fatalf("a later edit changed the callees of version %v", i)
			}
		}
	})
}

func TestCalleesJoinAndLeaveInOrderWithoutCopies(t *testing.T) {
	const n = 2000
	var before, after runtime.MemStats

	runtime.ReadMemStats(&before)
	x := withCallees(wamp.RoundRobin, n)
	for s := uint64(1); s < n; s++ {
		x = x.WithoutCallee(shared, 0, s)
	}
	runtime.ReadMemStats(&after)

	if each := (after.TotalAlloc - before.TotalAlloc) / n; each > 8<<10 {
		t.Errorf("%v bytes were allocated per callee, want at most 8 KiB", each)
	}
	if kept := cap(x.Get(shared).backingArray.storedCallees); kept > 4 {
		t.Errorf("the last callee retains an array of %v, want at most 4", kept)
	}
}
