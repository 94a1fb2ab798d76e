package route

import (
	"runtime"
	"testing"
	"weak"

	"kleeblatt/internal/auth"
)

// A templated realm that is opened during a reload gets the new settings. A realm that is no longer
// configured admits no session, even if the client's HELLO preceded the reload.
func TestReload(t *testing.T) {
	closed, err := auth.NewRealm(auth.RealmConfig{
		Name:  "closed",
		Users: []auth.User{{AuthID: "a", Role: "r", Ticket: "t"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewRealmsWithTemplates([]RealmConfig{{Name: "one"}, {Name: "two"}}, []RealmTemplate{{Pattern: "t.*"}}, 4)
	if err != nil {
		t.Fatal(err)
	}
	early := r.Open("t.early")
	candidate := r.Find([]byte("t.late"))
	r.Reload([]RealmConfig{{Name: "one", Auth: closed}},
		[]RealmTemplate{{Pattern: "t.*", RealmConfig: RealmConfig{Auth: closed}}}, nil)
	late, _ := r.Enter(candidate)
	for _, x := range []*Realm{r.Get("one"), early, late, r.Open("t.new")} {
		if x.CurrentAuth() != closed {
			t.Errorf("%s has the old settings", x.Name)
		}
	}
	if entered, _ := r.Enter(r.Get("two")); entered != nil || r.Find([]byte("two")) != nil {
		t.Error("a removed realm admits sessions")
	}
}

// A realm may be freed between a client's HELLO and its WELCOME, but not while a session has it
// pinned.
func TestEnterFreedRealm(t *testing.T) {
	r, err := NewRealmsWithTemplates(nil, []RealmTemplate{{Pattern: "t.*"}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	old := r.Open("t.a")
	if len(r.Free([]*Realm{old})) != 1 {
		t.Fatal("an unused realm was not freed")
	}
	entered, _ := r.Enter(old)
	if entered == nil || entered == old || entered != r.Get("t.a") {
		t.Fatal("the session is not in the open realm")
	}
	if len(r.Free([]*Realm{entered})) != 0 {
		t.Error("a pinned realm was freed")
	}
}

func TestQuietRealmDoesNotKeepAnOldConfigurationInMemory(t *testing.T) {
	users, err := auth.NewRealm(auth.RealmConfig{Name: "t.*", Anonymous: true})
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewRealmsWithTemplates(nil, []RealmTemplate{{Pattern: "t.*", RealmConfig: RealmConfig{Auth: users}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	oldUsers, oldPolicy := weak.Make(users), weak.Make(r.Policy())
	quiet := r.Open("t.quiet")

	r.Reload(nil, []RealmTemplate{{Pattern: "t.*"}}, nil)
	runtime.GC()

	if oldPolicy.Value() != nil {
		t.Error("the old policy is still in memory")
	}
	if oldUsers.Value() != nil {
		t.Error("the old users are still in memory")
	}
	runtime.KeepAlive(quiet)
}

func TestFreeingARealmKeepsItsSuccessor(t *testing.T) {
	old := newRealm(RealmConfig{Name: "t.a"}, realmTemplated, new(Policy))
	successor := newRealm(RealmConfig{Name: "t.a"}, realmTemplated, new(Policy))
	set := new(realmSet).copyWithRealm(old).copyWithRealm(successor)

	set = set.copyWithoutRealms([]*Realm{old})

	if set.get([]byte("t.a")) != successor {
		t.Error("the realm that has taken over the name is gone")
	}
	if x := set.byIndex[old.Index]; x == old || !x.Freed() {
		t.Error("the freed realm is still in memory, or its index counts as in use")
	}
}
