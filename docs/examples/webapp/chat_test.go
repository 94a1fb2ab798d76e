package main

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"

	"kleeblatt/gossip/node"
	"kleeblatt/transport/client"
)

func TestPost(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	server := startChat(t)
	ann, bob := openPage(t, server, "ann"), openPage(t, server, "bob")

	events := make(chan *client.Event, 1)
	_, err := bob.Subscribe(ctx, "chat.room", nil, func(e *client.Event) { events <- e })
	if err != nil {
		t.Fatalf("subscribe: %v", err)
	}

	if _, err := ann.Call(ctx, "chat.post", nil, message{Text: "hello"}); err != nil {
		t.Fatalf("post: %v", err)
	}

	select {
	case event := <-events:
		var got message
		want := message{Author: "ann", Text: "hello"}
		if err := event.Decode(&got); err != nil || got != want {
			t.Errorf("bob got %v (%v), want %v", got, err, want)
		}
	case <-ctx.Done():
		t.Error("bob got no message")
	}
}

// startChat serves the application with a node that opens no port.
func startChat(t *testing.T) *httptest.Server {
	n, err := node.Start(t.Context(), node.Config{YAML: settings, Gossip: "off"})
	if err != nil {
		t.Fatalf("start the node: %v", err)
	}
	t.Cleanup(n.Close)

	router := chi.NewRouter()
	backend, err := mount(t.Context(), n, router)
	if err != nil {
		t.Fatalf("mount the node: %v", err)
	}
	t.Cleanup(func() { backend.Close() })

	*loginDir = t.TempDir()
	server := httptest.NewServer(router)
	t.Cleanup(server.Close)
	return server
}

// openPage logs a user in, and connects with the cookie as a browser would.
func openPage(t *testing.T, server *httptest.Server, name string) *client.Client {
	token := rand.Text()
	if err := saveLogin(token, login{Name: name, Expires: time.Now().Add(time.Hour)}); err != nil {
		t.Fatalf("log %s in: %v", name, err)
	}

	options := &client.Options{Header: http.Header{"Cookie": {cookieName + "=" + token}}}
	page, err := client.Dial(t.Context(), []string{server.URL + "/live/ws"}, options)
	if err != nil {
		t.Fatalf("connect as %s: %v", name, err)
	}
	t.Cleanup(func() { page.Close() })
	return page
}
