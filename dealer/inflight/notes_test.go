package inflight

import (
	"bytes"
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// A record's note is unaffected by other records, and is empty when a later record reuses the slot.
func TestNotesAgainstAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		calls := NewCalls(1)
		invs := NewInvocations(1)
		notes := map[uint64][]byte{}
		under := map[uint64]*Call{}
		kept := map[uint64]*Invocation{}
		request := uint64(0)
		some := func(of int) uint64 { return uint64(rapid.IntRange(1, of).Draw(t, "which")) }

		t.Repeat(map[string]func(*rapid.T){
			"open": func(t *rapid.T) {
				request++
				c, _ := calls.Open(0, request)
				under[request] = c
				v, _ := invs.Open(0, Origin{Call: request}, 1, 0)
				kept[request] = v
			},
			"note": func(t *rapid.T) {
				if request == 0 {
					return
				}

				r := some(int(request))
				if c := under[r]; c != nil {
					b := []byte(fmt.Sprint("note of ", r, rapid.StringN(0, 200, -1).Draw(t, "text")))
					if !calls.Note(c, b) {
						t.Fatalf("call %v refused a note of only %v bytes", r, len(b))
					}
					if !invs.Note(kept[r], b) {
						t.Fatalf("invocation %v refused a note of only %v bytes", r, len(b))
					}
					notes[r] = append(notes[r], b...)
				}
			},
			"forget": func(t *rapid.T) {
				if request == 0 {
					return
				}

				r := some(int(request))
				if c := under[r]; c != nil {
					but := rapid.IntRange(0, 300).Draw(t, "but")
					calls.Forget(c, but)
					n := min(but, len(notes[r]))
					invs.Forget(kept[r])
					invs.Note(kept[r], notes[r][:n])
					notes[r] = notes[r][:n]
				}
			},
			"close": func(t *rapid.T) {
				if request == 0 {
					return
				}

				r := some(int(request))
				if c := under[r]; c != nil {
					calls.Close(c)
					invs.Close(kept[r])
					delete(under, r)
					delete(kept, r)
					delete(notes, r)
				}
			},
			"": func(t *rapid.T) {
				total := 0
				for r, c := range under {
					if got := calls.Noted(c); !bytes.Equal(got, notes[r]) {
						t.Fatalf("call %v has the note %q, want %q", r, got, notes[r])
					}
					if got := invs.Noted(kept[r]); !bytes.Equal(got, notes[r]) {
						t.Fatalf("invocation %v has the note %q, want %q", r, got, notes[r])
					}
					total += len(notes[r])
				}

				if got := calls.attachedBuffers.totalBytes; got != total {
					t.Fatalf("the calls count %v bytes of notes, want %v", got, total)
				}
				if got := invs.attachedBuffers.totalBytes; got != total {
					t.Fatalf("the invocations count %v bytes of notes, want %v", got, total)
				}
			},
		})
	})
}

func TestNotesAreBounded(t *testing.T) {
	calls := NewCalls(1)
	half := make([]byte, maxTotalBufferBytes/2)
	one, _ := calls.Open(0, 1)
	two, _ := calls.Open(0, 2)

	if !calls.Note(one, half) {
		t.Error("a note of half the limit was refused")
	}
	if !calls.Note(two, half) {
		t.Error("a note that exactly reaches the limit was refused")
	}
	if calls.Note(one, []byte{1}) {
		t.Error("a note beyond the limit was accepted")
	}
	if len(calls.Noted(one)) != len(half) {
		t.Errorf("after a refused addition, the note has %v bytes, want %v", len(calls.Noted(one)), len(half))
	}

	calls.Close(one)
	if !calls.Note(two, []byte{1}) {
		t.Error("a note was refused, although closing a call had made room")
	}

	calls.Close(two)
	if len(calls.attachedBuffers.spareBuffers) != 0 {
		t.Error("a large buffer is kept after its call was closed")
	}
}

func TestNotesAllocNothing(t *testing.T) {
	calls := NewCalls(1)
	buffer := make([]byte, 1000)
	once := func() {
		c, _ := calls.Open(0, 1)
		calls.Note(c, buffer)
		calls.Forget(c, 10)
		calls.Note(c, buffer)
		calls.Close(c)
	}

	once()
	if n := testing.AllocsPerRun(100, once); n != 0 {
		t.Errorf("a call with notes made %v allocations, want none", n)
	}
}
