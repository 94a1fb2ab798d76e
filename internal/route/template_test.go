package route

import (
	"fmt"
	"sync"
	"testing"
)

func TestInvalidTemplates(t *testing.T) {
	for _, patterns := range [][]string{{"a"}, {"a*"}, {"a..*"}, {"a.*", "a.*"}, {""}} {
		var ts []RealmTemplate
		for _, p := range patterns {
			ts = append(ts, RealmTemplate{Pattern: p})
		}
		if _, err := NewRealmsWithTemplates(nil, ts, 10); err == nil {
			t.Errorf("%q was accepted as templates", patterns)
		}
	}
}

// Workers may open the same realm at once; they must all get the same one, and each realm
// one index.
func TestRealmsAreOpenedOnce(t *testing.T) {
	realms, err := NewRealmsWithTemplates(nil, []RealmTemplate{{Pattern: "t.*"}}, 100)
	if err != nil {
		t.Fatal(err)
	}
	const workers, names = 4, 120
	opened := make([][names]*Realm, workers)
	var all sync.WaitGroup
	for w := range workers {
		all.Go(func() {
			for i := range names {
				opened[w][i], _ = realms.Enter(realms.Find(fmt.Append(nil, "t.", i)))
			}
		})
	}
	all.Wait()
	list := realms.All()
	if len(list) != 100 {
		t.Errorf("%d realms, at most 100 were allowed", len(list))
	}
	for i, r := range list {
		if r.Index != i || realms.Get(r.Name) != r {
			t.Errorf("realm %d is at %d, or another one has its name", i, r.Index)
		}
	}
	for i := range names {
		for w := range workers {
			if r := opened[w][i]; r != realms.Get(fmt.Sprint("t.", i)) {
				t.Errorf("worker %d has another realm t.%d", w, i)
			}
		}
	}
}
