package main

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"kleeblatt/internal/testing/systems"
)

func TestDemoShowsAPartitionAndItsEnd(t *testing.T) {
	binary := os.Getenv("KLEEBLATT_PREBUILT")
	if binary == "" {
		t.Skip("real processes: run make processes SUITES=chaos")
	}
	var out strings.Builder
	if err := run(t.Context(), binary, t.TempDir(), &out); err != nil {
		t.Fatalf("the demo failed: %v\n%s", err, &out)
	}
	rest := out.String()
	for _, want := range []string{
		"all URLs is on n2, and demo.orders reaches n3",
		"Cutting", "n1=2 n2=2 n3=3 n4=3 n5=3", "one client has moved", "demo.orders reaches n3",
		"one URL is on n2, and demo.orders fails", "n2 reaches n1, a call on n4 reaches n3", "the tables differ",
		"[1 2 3 4 5] from n2 and [1 2] from n4",
		"Healing", "n2 reaches n1, a call on n4 reaches n1", "one URL is on n2, and demo.orders reaches n3",
		"the tables converge",
		"[1 2 3 4 5] from n2 and [1 2 3 4 5] from n4",
	} {
		_, after, found := strings.Cut(rest, want)
		if !found {
			t.Fatalf("%q is missing or out of order:\n%s", want, &out)
		}
		rest = after
	}
}

func TestWrongEventsFailTheDemo(t *testing.T) {
	for _, received := range [][]int{{1}, {2, 1}, {1, 2, 2}} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			all := []int{1, 2}
			d := &demo{out: &out, cluster: &systems.Cluster{}, sides: []*side{
				{senderNode: 0, published: all, received: [nodeCount][]int{all, received}},
				{senderNode: 1, published: all, received: [nodeCount][]int{all, all}},
			}}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if err := d.observe(ctx, observation{"events arrive", d.events(len(all))}); err == nil || out.Len() > 0 {
				t.Errorf("%v: got the error %v and the output %q", received, err, &out)
			}
		})
	}
}
