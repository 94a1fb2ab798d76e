package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

func TestRevocationSurvivesDeathOfItsNode(t *testing.T) {
	w := newRevocationWorld(t, "a", "b", "c")
	token := w.token("joe", "1")
	c := w.admitted("c", shop, token)
	moderator := w.hello("a", shop, "anonymous")
	w.Hold("a", "c")
	moderator.Request(`[48,1,{},%q,["joe"]]`, wamp.ProcedureRevokeUser)
	w.crash("a")
	w.open(c)
	w.Advance(time.Second)
	w.ended(c)
	w.refused(shop, token, "b", "c")
}

func TestRollingRestartKeepsRevocations(t *testing.T) {
	w := newRevocationWorld(t, "a", "b")
	token := w.token("joe", "1")
	w.revokeUser("a", shop, "joe")
	w.Latency = 20 * time.Millisecond
	var ready []string
	w.onReady = func(name string) {
		ready = append(ready, name)
		if w.running[name].Cluster().Revocations().Len() != 1 {
			t.Errorf("%s is ready without the revocation", name)
		}
	}
	for i, name := range []string{"a", "b", "a"} {
		w.crash(name)
		w.start(name)
		for step := 0; len(ready) == i && step < 1000; step++ {
			w.Advance(10 * time.Millisecond)
		}
	}
	if len(ready) != 3 {
		t.Fatalf("only %v became ready", ready)
	}
	w.refused(shop, token, "a", "b")
}

// The set needs several swaps, which take longer than the rest of the join.
func TestJoiningNodeHasRevocationsBeforeItIsReady(t *testing.T) {
	const count = 6000
	w := newRevocationWorld(t, "a")
	for i := range count {
		e := revocation.Entry{
			Key:   revocation.Key{Realm: shop, Kind: revocation.Token, ID: fmt.Sprintf("%0100d", i)},
			Until: w.seconds(lifetime) * 1000,
		}
		if _, err := w.running["a"].Cluster().Revocations().Merge(e, 0); err != nil {
			t.Fatal(err)
		}
	}
	w.Latency = 50 * time.Millisecond
	for _, name := range []string{"b", "c"} {
		got := -1
		w.onReady = func(string) { got = w.running[name].Cluster().Revocations().Len() }
		w.start(name)
		w.Advance(3 * time.Second)
		if got != count {
			t.Errorf("%s was ready with %d of %d revocations", name, got, count)
		}
	}
}

func TestPartitionHeals(t *testing.T) {
	for _, lasts := range []time.Duration{time.Second, 2 * time.Minute} {
		t.Run(lasts.String(), func(t *testing.T) {
			w := newRevocationWorld(t, "a", "b", "c")
			joe := w.token("joe", "1")
			ann := w.token("ann", "2")
			w.SetPartitioned(w.running["c"], true)
			w.revokeUser("a", shop, "joe", "c")
			w.revokeUser("c", shop, "ann", "a", "b")
			w.Advance(lasts)
			joeOnC := w.admitted("c", shop, joe)
			annOnB := w.admitted("b", shop, ann)
			later := w.admitted("c", shop, w.token("joe", "3"))
			w.SetPartitioned(w.running["c"], false)
			w.Advance(5 * time.Second)
			w.ended(joeOnC, annOnB)
			w.open(later)
			w.refused(shop, joe, "a", "b", "c")
			w.refused(shop, ann, "a", "b", "c")
		})
	}
}

func TestMalformedRequestsAreRefused(t *testing.T) {
	w := newRevocationWorld(t, "a", "b")
	refusals := 0
	for kind := wire.RequestKind(80); kind <= 82; kind++ {
		for _, body := range []string{
			"", "\x00", "\x00\x05ab", "\x00\x01a\x95\x01", "\xff\xff" + strings.Repeat("x", 1<<16),
		} {
			w.running["a"].Cluster().Call("b", kind, []byte(body), time.Second, func(_ []byte, err error) {
				if errors.Is(err, wire.ErrRequestRefused) {
					refusals++
				}
			})
		}
	}
	w.running["a"].Loops[0].Wake()
	w.Run()
	if refusals != 15 {
		t.Errorf("%d refusals", refusals)
	}
}
