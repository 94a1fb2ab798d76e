package inflight

import (
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

// The call table behaves like a plain list, and every way of ending a call removes its record.
func TestP27CallsMatchReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		calls := NewCalls(rapid.Uint64().Draw(t, "seed"))
		var twin []Call // in the order in which they were opened
		var over []uint64
		end := func(gone func(*Call) bool) (ids []uint64) {
			twin = slices.DeleteFunc(twin, func(c Call) bool {
				if gone(&c) {
					ids = append(ids, c.ID)
				}
				return gone(&c)
			})
			over = append(over, ids...)
			return ids
		}
		bound := map[uint64]int{} // call id → when it was bound
		clock := 0

		for range rapid.IntRange(1, 150).Draw(t, "steps") {
			slot := Slot(rapid.IntRange(0, 3).Draw(t, "slot"))
			request := crowded(1, 6).Draw(t, "request")
			node := uint8(rapid.IntRange(0, 2).Draw(t, "node"))

			at := slices.IndexFunc(twin, func(c Call) bool { return c.Caller == slot && c.Request == request })
			c := calls.Find(slot, request)
			if (c != nil) != (at >= 0) {
				t.Fatalf("looking up request %v of slot %v returned %v, want found=%v", request, slot, c, at >= 0)
			}

			clock++
			switch step := rapid.IntRange(0, 9).Draw(t, "step"); {
			case step < 5:
				opened, dup := calls.Open(slot, request)
				if dup != (at >= 0) {
					t.Fatalf("opening %v reported duplicate=%v, want %v", opened, dup, at >= 0)
				}
				if dup && opened.ID != twin[at].ID {
					t.Fatalf("opening a duplicate returned call %x, want %x", opened.ID, twin[at].ID)
				}
				if !dup {
					if opened.Tries != 0 {
						t.Fatalf("a new call has %v tries, want none", opened.Tries)
					}
					if opened.Callee != 0 {
						t.Fatalf("a new call has the callee %v, want none", opened.Callee)
					}
					if opened.State != Active {
						t.Fatalf("a new call has the state %v, want %v", opened.State, Active)
					}
					twin = append(twin, *opened)
				}

				if rapid.Bool().Draw(t, "bind") {
					calls.Bind(opened, node, 5, 6)
					bound[opened.ID] = clock
				}
				if rapid.Bool().Draw(t, "deadline") {
					calls.SetDeadline(opened, rapid.Int64Range(0, 5).Draw(t, "at"))
				}
				at = slices.IndexFunc(twin, func(c Call) bool { return c.ID == opened.ID })
				twin[at] = *opened

			case step == 5:
				now := rapid.Int64Range(0, 5).Draw(t, "now")
				due := calls.Due(now)
				for _, c := range twin {
					isDue := c.Deadline != 0 && c.Deadline <= now
					if isDue && due == nil {
						t.Fatalf("Due returned no call at time %v, although %v is due", now, c)
					}
				}

				if due != nil {
					end(func(c *Call) bool { return c.ID == due.ID })
					calls.Close(due)
				}

			case step == 6:
				mode := wamp.CancelMode(rapid.IntRange(0, 2).Draw(t, "mode"))
				was, what := calls.Cancel(slot, request, mode)
				want := NotCancelled
				if at >= 0 && mode != wamp.CancelKill {
					want = CancelNow
					end(func(c *Call) bool { return c.ID == was.ID })
				} else if at >= 0 && twin[at].State == Active {
					want = CancelWait
					twin[at].State = Killing
				}

				if what != want {
					t.Fatalf("cancelling with mode %v returned %v, want %v", mode, what, want)
				}

			case step == 7:
				var got []uint64
				calls.DropSession(slot, func(c Call) { got = append(got, c.ID) })
				want := end(func(c *Call) bool { return c.Caller == slot })
				if !slices.Equal(got, want) {
					t.Fatalf("dropping session %v ended the calls %v, want %v", slot, got, want)
				}

			case step == 8:
				var got []uint64
				calls.DropNode(node, func(c Call) { got = append(got, c.ID) })
				want := end(func(c *Call) bool { return c.Tries > 0 && c.Node == node && node != 0 })
				slices.SortFunc(want, func(a, b uint64) int { return bound[a] - bound[b] })
				if !slices.Equal(got, want) {
					t.Fatalf("dropping node %v ended the calls %v, want %v", node, got, want)
				}

			case c != nil:
				end(func(x *Call) bool { return x.ID == c.ID })
				calls.Close(c)
			}

			if calls.Len() != len(twin) {
				t.Fatalf("the table has %v calls, want %v", calls.Len(), len(twin))
			}
		}

		for _, c := range twin {
			got := calls.FindByID(c.ID)
			if got == nil {
				t.Fatalf("the open call %v is not found by its id", c)
			}
			if got.Request != c.Request {
				t.Fatalf("call %x has the request id %v, want %v", c.ID, got.Request, c.Request)
			}
			if got.Caller != c.Caller {
				t.Fatalf("call %x has the caller %v, want %v", c.ID, got.Caller, c.Caller)
			}
		}
		for _, id := range over {
			if calls.FindByID(id) != nil {
				t.Fatalf("call %x has ended, but is still found by its id", id)
			}
		}

		for slot := range Slot(4) {
			n := 0
			calls.EachOfSession(slot, func(*Call) bool {
				n++
				return true
			})
			if n != calls.Pending(slot) {
				t.Fatalf("session %v counts %v pending calls, but lists %v", slot, calls.Pending(slot), n)
			}

			calls.DropSession(slot, func(Call) {})
		}

		wantEmptyCalls(t, calls)
	})
}

// crowded generates numbers of which many collide in a directMappedTable.
func crowded(from, to uint64) *rapid.Generator[uint64] {
	return rapid.Custom(func(t *rapid.T) uint64 {
		return rapid.Uint64Range(from, to).Draw(t, "number") + directTableSize*rapid.Uint64Range(0, 2).Draw(t, "turn")
	})
}

// count returns the number of records in the table.
func (d *directMappedTable[T]) count() int {
	n := int(d.overflowTable.entryCount)
	if d.records == nil {
		return n
	}

	for _, record := range d.records {
		if record != nil {
			n++
		}
	}
	return n
}

func wantEmptyCalls(t interface{ Fatalf(string, ...any) }, calls *Calls) {
	if calls.Len() != 0 {
		t.Fatalf("%v calls remain in the table, want none", calls.Len())
	}
	if n := calls.byRequestID.count(); n != 0 {
		t.Fatalf("%v calls remain indexed by request id, want none", n)
	}
	if n := len(calls.deadlines.heap); n != 0 {
		t.Fatalf("%v deadlines of calls remain, want none", n)
	}
	if calls.callsByNode != [256]recordList[Call]{} {
		t.Fatalf("calls remain indexed by node, want none")
	}
	if n := calls.attachedBuffers.bufferCount; n != 0 {
		t.Fatalf("%v buffers remain attached to calls, want none", n)
	}
}

func TestP27InvocationsMatchReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		invs := NewInvocations(rapid.Uint64().Draw(t, "seed"))
		var twin []Invocation
		limited := map[uint64]bool{} // by call id: whether the call counts towards the limit
		issued := map[Slot]uint64{}
		end := func(gone func(*Invocation) bool) (ids []uint64) {
			twin = slices.DeleteFunc(twin, func(v Invocation) bool {
				if gone(&v) {
					ids = append(ids, v.Call)
				}
				return gone(&v)
			})
			return ids
		}

		for range rapid.IntRange(1, 150).Draw(t, "steps") {
			slot := Slot(rapid.IntRange(0, 3).Draw(t, "slot"))
			from := Origin{uint8(rapid.IntRange(0, 2).Draw(t, "node")), uint8(rapid.IntRange(0, 1).Draw(t, "worker")),
				crowded(1, 9).Draw(t, "call"), rapid.Uint64Range(1, 3).Draw(t, "caller")}

			at := slices.IndexFunc(twin, func(v Invocation) bool {
				return v.Node == from.Node && v.Worker == from.Worker && v.Call == from.Call
			})
			v := invs.FindByOrigin(from.Node, from.Worker, from.Call)
			if (v != nil) != (at >= 0) {
				t.Fatalf("looking up the origin %v returned %v, want found=%v", from, v, at >= 0)
			}
			if v != nil && v.ID != twin[at].ID {
				t.Fatalf("looking up the origin %v returned invocation %v, want %v", from, v.ID, twin[at].ID)
			}

			switch step := rapid.IntRange(0, 9).Draw(t, "step"); {
			case step < 5:
				registration := rapid.Uint64Range(1, 2).Draw(t, "registration")
				limit := uint32(rapid.IntRange(0, 3).Draw(t, "limit"))

				running := uint32(0)
				for _, v := range twin {
					if v.Callee == slot && v.Registration == registration && limited[v.ID<<8|uint64(v.Callee)] {
						running++
					}
				}
				want := Opened
				if at >= 0 {
					want = Duplicate
				} else if limit > 0 && running >= limit {
					want = AtLimit
				}

				v, how := invs.Open(slot, from, registration, limit)
				if how != want {
					t.Fatalf("opening an invocation returned %v, want %v", how, want)
				}
				if how == Opened {
					issued[slot]++
					if v.ID != issued[slot] {
						t.Fatalf("a new invocation has the id %v, want %v", v.ID, issued[slot])
					}
					if v.Callee != slot {
						t.Fatalf("a new invocation has the callee %v, want %v", v.Callee, slot)
					}
					if v.Origin != from {
						t.Fatalf("a new invocation has the origin %v, want %v", v.Origin, from)
					}
					if v.Interrupted {
						t.Fatal("a new invocation is already marked as interrupted")
					}
					if v.Progressive {
						t.Fatal("a new invocation is already marked as progressive")
					}

					limited[v.ID<<8|uint64(slot)] = limit > 0
					twin = append(twin, *v)
				}

			case step == 5 && v != nil:
				mode := wamp.CancelMode(rapid.IntRange(0, 2).Draw(t, "mode"))
				able := rapid.Bool().Draw(t, "interruptible")
				interrupted := twin[at].Interrupted
				_, what := invs.Cancel(v, mode, able)

				want := NoInterrupt
				switch {
				case able && mode != wamp.CancelSkip && !interrupted:
					want = Interrupt
				case mode == wamp.CancelKill && !able:
					want = AnswerCanceled
				}
				if what != want {
					t.Fatalf("cancelling with mode %v returned %v, want %v", mode, what, want)
				}

				if able && mode == wamp.CancelKill {
					twin[at].Interrupted = true
				} else {
					twin = slices.Delete(twin, at, at+1)
				}

			case step == 6:
				var got []uint64
				invs.DropSession(slot, func(v Invocation) { got = append(got, v.Call) })
				want := end(func(v *Invocation) bool { return v.Callee == slot })
				if !slices.Equal(got, want) {
					t.Fatalf("dropping session %v ended the invocations of %v, want %v", slot, got, want)
				}
				issued[slot] = 0

			case step == 7:
				var got []uint64
				invs.DropNode(from.Node, func(v Invocation) { got = append(got, v.Call) })
				want := end(func(v *Invocation) bool { return v.Node == from.Node && from.Node != 0 })
				if !slices.Equal(got, want) {
					t.Fatalf("dropping node %v ended the invocations of %v, want %v", from.Node, got, want)
				}

			case step == 8:
				var got []uint64
				invs.EachOfOrigin(from.Node, from.Caller, func(v *Invocation) bool {
					got = append(got, v.Call)
					invs.Close(v)
					return true
				})
				want := end(func(v *Invocation) bool {
					return v.Node == from.Node && from.Node != 0 && v.Caller == from.Caller
				})
				if !slices.Equal(got, want) {
					t.Fatalf("caller %v of node %v had the calls %v, want %v", from.Caller, from.Node, got, want)
				}

			case v != nil:
				twin = slices.Delete(twin, at, at+1)
				invs.Close(v)
			}

			if invs.Len() != len(twin) {
				t.Fatalf("the table has %v invocations, want %v", invs.Len(), len(twin))
			}
			if invs.Issued(slot) != issued[slot] {
				t.Fatalf("session %v was issued %v ids, want %v", slot, invs.Issued(slot), issued[slot])
			}
		}

		// Check A-02 for every id that was issued, and for some that were not.
		for slot := range Slot(4) {
			for id := range issued[slot] + 3 {
				running := slices.ContainsFunc(twin, func(v Invocation) bool { return v.Callee == slot && v.ID == id })
				want := NotIssued
				if running {
					want = Running
				} else if id >= 1 && id <= issued[slot] {
					want = Late
				}

				v, got := invs.Classify(slot, id)
				if got != want {
					t.Fatalf("invocation %v of slot %v has the verdict %v, want %v", id, slot, got, want)
				}
				if (v != nil) != running {
					t.Fatalf("invocation %v of slot %v has the record %v, want found=%v", id, slot, v, running)
				}
			}
			invs.DropSession(slot, func(Invocation) {})
		}

		wantEmptyInvocations(t, invs)
	})
}

func wantEmptyInvocations(t interface{ Fatalf(string, ...any) }, invs *Invocations) {
	if invs.Len() != 0 {
		t.Fatalf("%v invocations remain in the table, want none", invs.Len())
	}
	if n := invs.byInvocationID.count(); n != 0 {
		t.Fatalf("%v invocations remain indexed by id, want none", n)
	}
	if n := invs.byOrigin.count(); n != 0 {
		t.Fatalf("%v invocations remain indexed by origin, want none", n)
	}
	if invs.invocationsByNode != [256]recordList[Invocation]{} {
		t.Fatalf("invocations remain indexed by node, want none")
	}

	if n := invs.concurrencyCounterLookup.entryCount; n != 0 {
		t.Fatalf("%v concurrency counters remain indexed, want none", n)
	}
	if n := invs.concurrencyCounters.recordCount; n != 0 {
		t.Fatalf("%v concurrency counters remain allocated, want none", n)
	}
}

func TestCallCyclesAllocateNothing(t *testing.T) {
	for _, calls := range []*Calls{NewCalls(5), {}} {
		invs := NewInvocations(5)
		request := uint64(0)
		cycle := func() {
			for slot := range Slot(50) {
				request++
				c, _ := calls.Open(slot, request)
				c.Timeout = 10
				calls.Bind(c, 1, 2, 3)
				calls.Touch(c, int64(request))
				v, _ := invs.Open(slot, Origin{1, 0, c.ID, 7}, 3, 4)

				if calls.Find(slot, request) != c {
					t.Fatal("an open call is not found by its request id")
				}
				if calls.FindByID(c.ID) != c {
					t.Fatal("an open call is not found by its id")
				}
				if invs.Find(slot, v.ID) != v {
					t.Fatal("an open invocation is not found by its id")
				}
			}

			for slot := range Slot(40) {
				calls.EachOfSession(slot, func(c *Call) bool {
					invs.Close(invs.FindByOrigin(1, 0, c.ID))
					calls.Close(c)
					return true
				})
			}
			calls.DropNode(1, func(Call) {})
			invs.DropNode(1, func(Invocation) {})
		}

		for range 100 {
			cycle()
		}

		if n := testing.AllocsPerRun(200, cycle); n != 0 {
			t.Fatalf("opening and closing calls made %v allocations, want none", n)
		}

		wantEmptyCalls(t, calls)
		wantEmptyInvocations(t, invs)
	}
}

// PCR-11: each progressive result restarts the timeout.
func TestProgressiveResultRestartsTimeout(t *testing.T) {
	calls := NewCalls(0)
	c, _ := calls.Open(1, 1)
	calls.Touch(c, 5)
	if c.Deadline != 0 {
		t.Fatalf("a call without a timeout has the deadline %v, want none", c.Deadline)
	}

	c.Timeout = 300
	calls.Touch(c, 0)
	for now := int64(200); now < 2000; now += 200 {
		if calls.Due(now) != nil {
			t.Fatalf("the call timed out at %v, although a result had restarted its timeout", now)
		}
		calls.Touch(c, now)
	}

	at, ok := calls.NextDeadline()
	if !ok {
		t.Fatal("there is no deadline after the last result, want 2100")
	}
	if at != 2100 {
		t.Fatalf("the deadline after the last result is %v, want 2100", at)
	}
	if calls.Due(2099) != nil {
		t.Fatal("the call is due before its deadline")
	}
	if calls.Due(2100) != c {
		t.Fatal("the call is not due at its deadline")
	}

	if at, ok := calls.NextDeadline(); ok {
		t.Fatalf("the deadline %v remains after the timeout, want none", at)
	}
	if calls.Due(1<<60) != nil {
		t.Fatal("the call timed out a second time")
	}
}

// A drop may cause any other operation, including further drops in the same table.
func TestNestedDrops(t *testing.T) {
	callTable := NewCalls(0)
	invocationTable := NewInvocations(0)
	for i := range uint64(20) {
		c, _ := callTable.Open(Slot(i%4), i)
		callTable.Bind(c, 1, 0, 0)
		invocationTable.Open(Slot(i%4), Origin{1, 0, c.ID, 0}, 1, 0)
	}

	calls := 0
	invs := 0
	var each func(Call)
	each = func(c Call) {
		calls++
		callTable.DropSession(c.Caller, each)
		callTable.DropNode(1, each)
	}
	callTable.DropNode(1, each)

	var eachV func(Invocation)
	eachV = func(i Invocation) {
		invs++
		invocationTable.DropSession(i.Callee, eachV)
		invocationTable.DropNode(1, eachV)
	}
	invocationTable.DropSession(2, eachV)

	if calls != 20 {
		t.Fatalf("the nested drops reported %v calls, want 20", calls)
	}
	if invs != 20 {
		t.Fatalf("the nested drops reported %v invocations, want 20", invs)
	}
	wantEmptyCalls(t, callTable)
	wantEmptyInvocations(t, invocationTable)
}

func TestClosedRecordsAreInvalid(t *testing.T) {
	b := NewCalls(0)
	c, _ := b.Open(1, 1)
	b.Close(c)

	defer func() {
		if recover() == nil {
			t.Fatal("closing a call twice did not panic")
		}
	}()
	b.Close(c)
}

func BenchmarkCall(b *testing.B) {
	for _, open := range []int{1, 1000, 100_000} {
		b.Run(fmt.Sprint(open), func(b *testing.B) {
			calls := NewCalls(1)
			invs := NewInvocations(1)
			request := uint64(0)
			next := func() uint64 {
				request++
				c, _ := calls.Open(Slot(request%100), request)
				calls.Bind(c, 1, 2, 3)
				invs.Open(Slot(request%10), Origin{1, 0, c.ID, 7}, 3, 0)
				return c.ID
			}

			ids := make([]uint64, open)
			for i := range ids {
				ids[i] = next()
			}

			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				id := &ids[i%open]
				invs.Close(invs.FindByOrigin(1, 0, *id))
				calls.Close(calls.FindByID(*id))
				*id = next()
			}
		})
	}
}
