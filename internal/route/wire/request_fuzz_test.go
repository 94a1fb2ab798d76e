package wire_test

import (
	"fmt"
	"testing"

	"kleeblatt/internal/route/wire"
)

// FuzzRequest checks that every frame is either rejected or survives a round trip.
func FuzzRequest(f *testing.F) {
	f.Add(wire.AppendRequest(nil, &wire.Request{ID: 7, Kind: wire.RequestPartialQueryResult, Body: []byte("x")}))
	f.Add(wire.AppendRequest(nil, &wire.Request{ID: 7, IsResponse: true, WasHandled: true}))
	f.Fuzz(func(t *testing.T, b []byte) {
		q, err := wire.ParseRequest(b)
		if err != nil {
			return
		}
		again, err := wire.ParseRequest(wire.AppendRequest(nil, &q))
		if err != nil || fmt.Sprint(again) != fmt.Sprint(q) {
			t.Fatalf("%v became %v, %v", q, again, err)
		}
	})
}

func FuzzParseUser(f *testing.F) {
	f.Add(wire.AppendUser(nil, wire.User{Realm: "shop", AuthID: "joe"}))
	f.Fuzz(func(t *testing.T, b []byte) {
		u, err := wire.ParseUser(b)
		if err != nil {
			return
		}
		if again, err := wire.ParseUser(wire.AppendUser(nil, u)); err != nil || again != u {
			t.Fatalf("%v became %v, %v", u, again, err)
		}
	})
}
