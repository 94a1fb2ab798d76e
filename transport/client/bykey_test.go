package client_test

import (
	"context"
	"strconv"
	"testing"

	"kleeblatt/transport/client"
)

func TestCallsByKey(t *testing.T) {
	ann, bob, eve := dialUsers(t) // one for each serializer
	clients := map[string]*client.Client{"a": ann, "b": bob, "c": eve}
	for name, c := range clients {
		_, err := c.Register(patient(t),
			"com.test.keyed", &client.RegisterOptions{Invoke: client.RoundRobin, Shard: name},
			func(context.Context, *client.Invocation) (any, error) { return name, nil })
		if err != nil {
			t.Fatal(err)
		}
	}

	for name, c := range clients {
		owners := ""
		for key := range 10 {
			result, err := c.Call(patient(t), "com.test.keyed", &client.CallOptions{Key: strconv.Itoa(key)})
			if err != nil {
				t.Fatalf("call with the key %d: %v", key, err)
			}

			var owner string
			if err := result.Decode(&owner); err != nil {
				t.Fatalf("decode the result for the key %d: %v", key, err)
			}
			owners += owner
		}

		if want := "bbaaccacbc"; owners != want {
			t.Errorf("the calls of %s reach %s, want %s", name, owners, want)
		}
	}
}
