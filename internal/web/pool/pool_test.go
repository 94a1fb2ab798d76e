package pool

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

var eve, bob = reserve.Owner{Realm: "acme", User: "eve"}, reserve.Owner{Realm: "globex", User: "bob"}

func TestRefusalNamesTheLimitAndIsCounted(t *testing.T) {
	p := New(300, FullError{Label: "seats", LimitText: "300 seats"})
	hold, err := p.Take(eve, 300)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Take(eve, 1); !errors.As(err, new(*FullError)) ||
		!strings.Contains(err.Error(), "300 seats (seats)") {
		t.Errorf("over the limit: %v", err)
	}
	if hold.Resize(301) == nil || hold.Resize(10) != nil || p.Used() != 10 {
		t.Errorf("%d are in use after resizing", p.Used())
	}
	hold.Release()
	hold.Release()
	if _, refused := p.RefusalCount(); refused != 2 || p.Used() != 0 {
		t.Errorf("%d refusals, %d in use", refused, p.Used())
	}
}

func TestWaiterIsNotBlockedByALargerHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(300, FullError{})
		p.Take(eve, 300)
		other := p.NewHold(reserve.Owner{Realm: "other"})
		other.Grow(50)
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan error)
		for _, o := range []reserve.Owner{eve, bob} {
			go func() {
				_, err := p.WaitAndTake(ctx, o, 10)
				results <- err
			}()
			synctest.Wait()
		}
		other.Release()
		if err := <-results; err != nil || p.Used() != 310 {
			t.Errorf("the second waiter: %v, with %d in use", err, p.Used())
		}
		cancel()
		if err := <-results; !errors.As(err, new(*FullError)) || len(p.waiters) != 0 {
			t.Errorf("the first waiter: %v", err)
		}
	})
}

func TestAnonymousSessionsCountOnlyForTheirRealm(t *testing.T) {
	templated := func(realm string) bool { return realm == "acme" }
	for method, user := range map[string]string{"anonymous": "", "ticket": "eve"} {
		welcome := codec.AppendWelcome(nil, wamp.CBOR, 1,
			&codec.WelcomeDetails{Realm: "acme", AuthID: "eve", AuthMethod: method})
		if o, ok := UserOwner(wamp.CBOR, welcome, templated); !ok ||
			o != (reserve.Owner{Realm: "acme", User: user, RealmFromTemplate: true}) {
			t.Errorf("the %s session has the owner %+v (ok=%v), want the templated realm acme and user %q",
				method, o, ok, user)
		}
	}
}
