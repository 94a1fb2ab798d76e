package systems

import (
	"slices"
	"testing"
)

// nats-server takes all routes in one argument.
func TestJoined(t *testing.T) {
	s, err := Load("nats")
	if err != nil {
		t.Fatal(err)
	}
	places := []place{{host: "a", link: 1}, {host: "b", link: 2}, {host: "c", link: 3}}
	for i, want := range []string{"nats://b:2,nats://c:3", "nats://a:1,nats://c:3", "nats://a:1,nats://b:2"} {
		words := s.command(i, places, false)
		if got := words[slices.Index(words, "--routes")+1]; got != want {
			t.Errorf("node %d has the routes %q, want %q", i, got, want)
		}
	}
}
