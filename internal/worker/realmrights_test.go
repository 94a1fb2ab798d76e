package worker

import (
	"testing"

	"kleeblatt/internal/auth"
)

// A realm on demand that is opened while the rights change gets those of now; a realm of which nothing is
// said any more keeps its own.
func TestReload(t *testing.T) {
	closed, err := auth.NewRealm(auth.RealmConfig{Name: "closed", Users: []auth.User{{AuthID: "a", Role: "r", Ticket: "t"}}})
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewRealmsOf([]RealmConfig{{Name: "one"}, {Name: "two"}}, []RealmTemplate{{Pattern: "t.*"}}, 4)
	if err != nil {
		t.Fatal(err)
	}
	early, candidate := r.Open("t.early"), r.find([]byte("t.late"))
	r.Reload([]RealmConfig{{Name: "one", Auth: closed}}, []RealmTemplate{{Pattern: "t.*", RealmConfig: RealmConfig{Auth: closed}}}, nil)
	late := r.enter(candidate)
	for _, x := range []*Realm{r.Get("one"), early, late, r.Open("t.new")} {
		if x.rights.Load().auth != closed {
			t.Errorf("%s has the rights of before", x.Name)
		}
	}
	if r.Get("two").rights.Load().auth == closed {
		t.Error("a realm got rights that are not its own")
	}
}

// A realm may be freed between a client's HELLO and its WELCOME, but not while a session has it pinned.
func TestEnterFreedRealm(t *testing.T) {
	r, err := NewRealmsOf(nil, []RealmTemplate{{Pattern: "t.*"}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	old := r.Open("t.a")
	if len(r.Free([]*Realm{old})) != 1 {
		t.Fatal("an unused realm was not freed")
	}
	entered := r.enter(old)
	if entered == nil || entered == old || entered != r.Get("t.a") {
		t.Fatal("the session is not in the open realm")
	}
	if len(r.Free([]*Realm{entered})) != 0 {
		t.Error("a pinned realm was freed")
	}
}
