package route

import (
	"reflect"
	"testing"

	"kleeblatt/internal/wamp"
)

// FuzzQuery checks that ParseQuery accepts any input and that its result survives a round trip.
func FuzzQuery(f *testing.F) {
	f.Add(AppendQuery(nil, &Query{Kind: 3, Realm: "r", Caller: 1, Session: 2, ID: 3, Match: wamp.Wildcard, URI: "a..b",
		Name: "w", Reason: "x.y", Message: "m",
		Filtered: true, Roles: []string{"a", "b"}}))
	f.Add(AppendQuery(nil, &Query{}))
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		q, err := ParseQuery(b)
		if err != nil {
			return
		}
		again, err := ParseQuery(AppendQuery(nil, q))
		if err != nil || !reflect.DeepEqual(again, q) {
			t.Errorf("%+v became %+v, %v", q, again, err)
		}
	})
}

func TestNotFoundTextNamesTheID(t *testing.T) {
	for _, c := range []struct {
		q         Query
		err, want string
	}{
		{Query{Kind: QuerySession, Realm: "r", Session: 5}, wamp.ErrNoSuchSession, `realm "r" has no session 5`},
		{
			Query{Kind: QueryRemoveCallee, Session: 5, ID: 7}, wamp.ErrNoSuchSession,
			"session 5 does not have registration 7",
		},
		{
			Query{Kind: QueryRemoveSubscriber, Session: 5, ID: 7}, wamp.ErrNoSuchSession,
			"session 5 does not have subscription 7",
		},
		{
			Query{Kind: QueryHistoryEvents, Realm: "r", ID: 7}, wamp.ErrNoSuchSubscription,
			`realm "r" has no subscription 7`,
		},
	} {
		if got := c.q.Missing(c.err); got != c.want {
			t.Errorf("%+v: %s, want %s", c.q, got, c.want)
		}
	}
}
