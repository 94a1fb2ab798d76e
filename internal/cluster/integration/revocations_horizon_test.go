package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/cluster/revocations"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

const (
	banRealm = "tenant.x"

	// These are parts of the possible responses to a login.
	tokenIsAdmitted = "[2,"
	tokenIsRevoked  = "has been revoked"
	tokenIsTooOld   = "caches or backdates"
)

// banWorld is a durableWorld whose clients log in to banRealm with tokens.
type banWorld struct{ *durableWorld }

// newBanWorld starts nodes whose configurations are adjusted by change, which may be nil.
func newBanWorld(t *testing.T, change func(*simnode.Config), names ...string) banWorld {
	t.Parallel()
	w := banWorld{newDurableWorld(t)}
	w.change = change
	w.start(names...)
	return w
}

func withoutDisk(c *simnode.Config) {
	c.Durable = false
	c.Storage = nil
}

// issue returns a token that is issued now, and lets some time pass.
func (w banWorld) issue(user string) string {
	now := (time.Duration(w.Now) + today).Seconds()
	w.Advance(time.Second)
	return simnode.Token(fmt.Sprintf(`{"sub":%q,"iat":%.3f,"exp":%.0f}`, user, now, now+3000))
}

func (w banWorld) logIn(node, token string) (c *simtest.Tenant, response string) {
	anonymous := w.Join(w.running[node], banRealm) // this also sets up the loop for clients
	defer anonymous.Leave()

	c = &simtest.Tenant{Client: anonymous.Loop.Connect(wamp.JSON, 1<<24)}
	w.Clients[c.Loop][c.Conn] = c
	c.Must("[4,", `[1,%q,{"agent":%q,"authmethods":["ticket"],"roles":{"publisher":{},"subscriber":{},"caller":{}}}]`,
		banRealm, simtest.Agent)
	return c, c.Request(`[5,%q,{}]`, token)
}

// expectLogin tries a token on all running nodes.
func (w banWorld) expectLogin(what, token, want string) {
	w.T.Helper()
	for _, name := range w.names() {
		if _, got := w.logIn(name, token); !strings.Contains(got, want) {
			w.T.Errorf("%s responds to %s with %.300s, want %q", name, what, got, want)
		}
	}
}

// startRevoke bans joe, and returns the client that gets the result.
func (w banWorld) startRevoke(node string) *simtest.Tenant {
	c := w.Join(w.running[node], banRealm)
	send(c, `[48,1,{},%q,["joe"]]`, wamp.ProcedureRevokeUser)
	w.Run()
	return c
}

// ban returns a token that is revoked, and an equally old one that is not.
func (w banWorld) ban(node string) (banned, valid string) {
	w.T.Helper()
	banned = w.issue("joe")
	valid = w.issue("ann")
	w.expectResult(w.startRevoke(node), `"unconfirmed":[]`)
	return banned, valid
}

func (w banWorld) expectResult(caller *simtest.Tenant, want string) {
	w.T.Helper()
	if got := caller.Take(); !strings.Contains(got, want) {
		w.T.Fatalf("the revocation returns %q, want %s", got, want)
	}
}

func TestBanOutlastsItsLastCopy(t *testing.T) {
	t.Parallel()
	volatile := func(c *simnode.Config) { c.Durable = false }
	for name, restart := range map[string]func(w banWorld){
		"lost disk": func(w banWorld) { delete(w.disks, "a") },
		"damaged store": func(w banWorld) {
			w.change = func(c *simnode.Config) { c.Storage = damagedStorage{w.disks["a"]} }
		},
		"realm is no longer durable": func(w banWorld) { w.change = volatile },
		"realm was removed for one run": func(w banWorld) {
			w.change = func(c *simnode.Config) { c.Realms = []string{"realm1"} }
			w.start("a")
			w.stop("a")
			w.change = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBanWorld(t, nil, "a")
			banned, _ := w.ban("a")

			w.crash()
			restart(w)
			w.start("a")

			w.expectLogin("the banned token", banned, tokenIsTooOld)
			w.expectLogin("a new token", w.issue("ann"), tokenIsAdmitted)

			w.stop("a")
			w.change = nil
			w.start("a")

			w.expectLogin("the banned token after another restart", banned, wamp.ErrRevoked)
		})
	}
}

// damagedStorage has lost its revocations.
type damagedStorage struct{ *durable.MemoryStorage }

func (s damagedStorage) Load(each func(durable.Record)) error {
	err := s.MemoryStorage.Load(func(r durable.Record) {
		if kind, _, _ := durable.ParseKey(r.Key); kind != durable.KindRevocation {
			each(r)
		}
	})
	return errors.Join(err, durable.ErrStorageDamaged)
}

// The ban is made in a run that does not store it, between two runs that share an intact store.
func TestStoreDoesNotCoverARunThatDidNotWriteTheBans(t *testing.T) {
	t.Parallel()
	ownEntry := func(c *simnode.Config) {
		own := simnode.Config{
			Realms:         []string{banRealm},
			TokenLifetimes: map[string]time.Duration{banRealm: time.Hour},
			Wall:           c.Wall,
		}
		c.ExtraRealms, _, _ = own.RealmConfigs()
	}

	for name, change := range map[string]func(*simnode.Config){
		"no realm is durable":              func(c *simnode.Config) { c.Durable = false },
		"own entry overrides the template": ownEntry,
	} {
		t.Run(name, func(t *testing.T) {
			w := newBanWorld(t, nil, "a")
			w.stop("a")
			w.change = change
			w.start("a")
			banned, _ := w.ban("a")
			previousEpoch := w.node("a").Incarnation().Epoch

			w.stop("a")
			w.change = func(c *simnode.Config) { c.PreviousEpoch = previousEpoch }
			w.start("a")

			w.expectLogin("the banned token", banned, tokenIsTooOld)
		})
	}
}

func TestIntactDiskKeepsTokensValid(t *testing.T) {
	w := newBanWorld(t, nil, "a")
	banned, valid := w.ban("a")

	w.crash() // directly after the result
	w.change = func(c *simnode.Config) { c.Realms = append(c.Realms, "added") }
	w.start("a")

	w.expectLogin("the banned token", banned, tokenIsRevoked)
	w.expectLogin("another token", valid, tokenIsAdmitted)
}

func TestStoreOfAnEarlierReleaseRefusesNoToken(t *testing.T) {
	t.Parallel()
	for name, horizonRecord := range map[string]func(earlier string) string{
		"upgrade":                  func(string) string { return "" },
		"upgrade after a rollback": func(earlier string) string { return earlier },
	} {
		t.Run(name, func(t *testing.T) {
			w := newBanWorld(t, nil)
			w.Skew["a"] = today
			old := w.issue("bob")
			w.start("a")
			var earlier string
			for _, r := range w.disks["a"].Records() {
				if r.Key == durable.HorizonKey {
					earlier = r.Value
				}
			}
			w.stop("a")
			w.start("a")
			banned, _ := w.ban("a")
			w.stop("a")

			// Release 0.12 neither writes nor deletes the record.
			record := durable.Record{Key: durable.HorizonKey, Value: horizonRecord(earlier)}
			if err := w.disks["a"].Commit([]durable.Record{record}); err != nil {
				t.Fatal(err)
			}
			w.start("a")

			w.expectLogin("a token from before the first start", old, tokenIsAdmitted)
			w.expectLogin("the banned token", banned, tokenIsRevoked)
		})
	}
}

func TestHorizonSpreadsThroughAPeer(t *testing.T) {
	w := newBanWorld(t, nil, "a")
	valid := w.issue("ann")
	w.crash()
	w.start("b", "c")
	w.expectLogin("an old token, without the disk of a", valid, tokenIsTooOld)

	c := w.running["c"]
	delete(w.running, "c") // a and c do not meet
	w.start("a")
	w.running["c"] = c

	w.expectLogin("an old token", valid, tokenIsAdmitted)
}

func TestHorizonFollowsAClockThatIsCorrected(t *testing.T) {
	w := newBanWorld(t, withoutDisk)
	w.Skew["a"] = today + time.Hour
	w.start("a")

	w.Skew["a"] = today
	w.Join(w.running["a"], banRealm).Leave() // any input wakes the cluster loop
	w.Advance(2 * time.Second)

	w.expectLogin("a new token", w.issue("ann"), tokenIsAdmitted)
}

func TestHorizonNeedsARuleForRevoking(t *testing.T) {
	w := newBanWorld(t, withoutDisk)
	old := w.issue("ann")
	w.start("a")
	w.expectLogin("an old token", old, tokenIsTooOld)

	n := w.node("a")
	realm := route.RealmConfig{Auth: n.Realms().Find([]byte(banRealm)).CurrentAuth()}
	templates := []route.RealmTemplate{{Pattern: "tenant.*", RealmConfig: realm}}
	n.Later(0, func() { n.Cluster().ReloadRealms(nil, templates, nil) })
	w.Run()

	w.expectLogin("an old token, if no role may revoke", old, tokenIsAdmitted)
}

func TestSessionCannotRenewWithATokenFromBeforeTheHorizon(t *testing.T) {
	w := newBanWorld(t, withoutDisk)
	old := w.issue("ann")
	w.start("a")
	c, _ := w.logIn("a", w.issue("ann"))

	c.Must(tokenIsTooOld, `[48,1,{},%q,[%q]]`, wamp.ProcedureRenew, old)
}

func TestRevokeWaitsForAllCommits(t *testing.T) {
	t.Parallel()
	for _, slow := range []string{"a", "b"} {
		t.Run(slow, func(t *testing.T) {
			w := newBanWorld(t, nil, "a", "b")
			w.stalled[slow] = nil

			caller := w.startRevoke("a")
			w.Advance(time.Second)
			if got := caller.Take(); got != "" {
				t.Fatalf("the revocation returns %s before its commit", got)
			}

			jobs := w.stalled[slow]
			delete(w.stalled, slow)
			for _, job := range jobs {
				job()
			}
			w.Run()

			w.expectResult(caller, `{"confirmed":2,"of":2,"unconfirmed":[]}`)
		})
	}
}

func TestRevokeNamesANodeWhoseDiskHangsOrFails(t *testing.T) {
	t.Parallel()
	for fault, inject := range map[string]func(w banWorld, node string){
		"hangs": func(w banWorld, node string) { w.stalled[node] = nil },
		"fails": func(w banWorld, node string) { w.disks[node].Err = syscall.EIO },
	} {
		for _, node := range []string{"a", "b"} {
			t.Run(fault+"/"+node, func(t *testing.T) {
				w := newBanWorld(t, nil, "a", "b")
				banned := w.issue("joe")
				inject(w, node)

				for range 2 { // the second call finds the disk behind
					caller := w.startRevoke("a")
					w.Advance(1900 * time.Millisecond)
					w.expectResult(caller, fmt.Sprintf(`{"confirmed":1,"of":2,"unconfirmed":[%q]}`, node))
				}

				w.expectLogin("the banned token", banned, tokenIsRevoked)
			})
		}
	}
}

func TestRevokeWithoutAPeerWaitsForTheCommitOrTheDiskAlarm(t *testing.T) {
	w := newBanWorld(t, nil, "a")
	w.Advance(time.Second)
	w.stalled["a"] = nil

	caller := w.startRevoke("a")
	for range 25 {
		w.Advance(100 * time.Millisecond)
		if !w.node("a").Cluster().Report().Storage.Behind {
			if got := caller.Take(); got != "" {
				t.Fatalf("the revocation returns %s without a commit or the disk alarm", got)
			}
		}
	}

	w.expectResult(caller, `{"confirmed":0,"of":1,"unconfirmed":["a"]}`)
}

const banForgetAfter = time.Minute

func withForgetAfter(c *simnode.Config) {
	c.Config = func(c *config.Config) { c.Cluster.ForgetAfter = banForgetAfter }
}

func (w banWorld) awaitForgetting() {
	w.T.Helper()
	w.Advance(2 * banForgetAfter)
	if got := w.node("a").Cluster().Report().ReleasedNodes; len(got) != 1 {
		w.T.Fatalf("the cluster has forgotten %q, want one node", got)
	}
}

func TestForgottenNodeIsReportedAndAppliesTheBanOnItsReturn(t *testing.T) {
	w := newBanWorld(t, withForgetAfter, "a", "b", "c")
	banned := w.issue("joe")
	source, _ := w.logIn("a", w.issue("carol"))
	subscribe := func(token string) *simtest.Tenant {
		c, response := w.logIn("c", token)
		if !strings.Contains(response, tokenIsAdmitted) {
			return nil
		}
		send(c, `[32,1,{},"news"]`)
		return c
	}
	ann := subscribe(w.issue("ann"))
	sessions := []*simtest.Tenant{subscribe(banned)}
	w.Advance(time.Second)
	w.SetPartitioned(w.node("c"), true)
	w.awaitForgetting()

	w.expectResult(w.startRevoke("a"), `{"confirmed":2,"of":3,"unconfirmed":["c"],"forgotten":["c"]}`)

	// The banned user keeps logging in while the node returns.
	w.Latency = 20 * time.Millisecond
	w.SetPartitioned(w.node("c"), false)
	for range 300 {
		send(source, `[16,1,{},"news",["secret"]]`)
		if c := subscribe(banned); c != nil {
			sessions = append(sessions, c)
		}
		w.Advance(20 * time.Millisecond)
	}

	for i, c := range sessions {
		if got := c.Take(); strings.Contains(got, "secret") || !strings.Contains(got, wamp.ErrRevoked) {
			t.Errorf("session %d of the banned user got %.300s, want only its end", i, got)
		}
	}
	if got := ann.Take(); !strings.Contains(got, "secret") {
		t.Errorf("another user got only %.300s", got)
	}
	w.expectLogin("the banned token", banned, tokenIsRevoked)

	caller := w.startRevoke("a")
	w.Advance(time.Second)
	w.expectResult(caller, `{"confirmed":3,"of":3,"unconfirmed":[]}`)
}

func TestForgottenNodeIsReportedUntilAnOperatorForgetsIt(t *testing.T) {
	w := newBanWorld(t, withForgetAfter, "a", "b", "c")
	w.SetPartitioned(w.node("c"), true)
	w.awaitForgetting()
	w.Advance(61 * time.Minute) // the alarm has ended

	w.expectResult(w.startRevoke("b"), `"unconfirmed":["c"],"forgotten":["c"]`)

	// A recheck has to complete, because its caller repeats it until then.
	var recheck revocations.Result
	a := w.node("a")
	a.Later(0, func() { a.Cluster().RecheckUser(banRealm, "joe", func(r revocations.Result) { recheck = r }) })
	w.Run()
	if len(recheck.Unconfirmed) != 0 || !slices.Equal(recheck.Forgotten, []string{"c"}) {
		t.Errorf("a recheck returns %+v, want c only as forgotten", recheck)
	}

	a.Later(0, func() { a.Cluster().Forget("c") })
	w.Advance(5 * time.Second)

	w.expectResult(w.startRevoke("b"), `{"confirmed":2,"of":2,"unconfirmed":[]}`)
}

func TestForgottenNodeThatHasCrashedIsNotReported(t *testing.T) {
	w := newBanWorld(t, withForgetAfter, "a", "b", "c")
	w.crash("c")
	w.awaitForgetting()
	w.stop("b")
	w.start("b") // it learns of the crash only from the roll

	for _, node := range w.names() {
		w.expectResult(w.startRevoke(node), `{"confirmed":2,"of":2,"unconfirmed":[]}`)
	}
}
