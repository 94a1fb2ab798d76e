package main

import (
	"context"
	_ "embed"
	"errors"
	"log/slog"
	"net/http"
	"strings"

	"github.com/go-chi/chi/v5"

	"kleeblatt/gossip/node"
	"kleeblatt/transport/client"
)

//go:embed node.yaml
var settings string

type chat struct{ backend *client.Client }

type message struct {
	Author string `json:"author"`
	Text   string `json:"text"`
}

func run(ctx context.Context, router chi.Router) error {
	peers := strings.Split(*join, ",")
	config := node.Config{YAML: settings, Gossip: *gossip, Join: peers, Log: slog.Default()}
	n, err := node.Start(ctx, config)
	if err != nil {
		return err
	}
	defer n.Close()

	backend, err := mount(ctx, n, router)
	if err != nil {
		return err
	}
	defer backend.Close()

	err = serve(ctx, router, n.Done()) // returns after SIGTERM and http.Server.Shutdown
	return errors.Join(err, n.Drain(context.Background()))
}

func mount(ctx context.Context, n *node.Node, router chi.Router) (*client.Client, error) {
	self := node.Identity{AuthID: "chat.backend", Role: "backend"}
	options := &client.Options{Connect: n.DialAs(self)}
	backend, err := client.Dial(ctx, nil, options)
	if err != nil {
		return nil, err
	}

	c := chat{backend}
	shared := &client.RegisterOptions{Invoke: client.RoundRobin, DiscloseCaller: true}
	if _, err := backend.Register(ctx, "chat.post", shared, client.Func(c.post)); err != nil {
		return nil, err
	}

	router.Handle("/live/*", n.Handler(identify))
	router.Post("/logout", c.logOut)
	router.Get("/metrics", func(w http.ResponseWriter, _ *http.Request) { n.WriteMetrics(w) })
	return backend, nil
}

func identify(r *http.Request) (node.Identity, error) {
	user, err := findLogin(r)
	if err != nil && !errors.Is(err, errNoLogin) {
		err = errors.Join(node.ErrTemporary, err)
	}
	return node.Identity{AuthID: user.Name, Role: "member", Expires: user.Expires}, err
}

func (c chat) post(ctx context.Context, call *client.Invocation, m message) (message, error) {
	m.Author = call.CallerAuthID
	return m, c.backend.Publish(ctx, "chat.room", nil, m)
}

func (c chat) logOut(w http.ResponseWriter, r *http.Request) {
	// Delete the login first, or the user's pages would reconnect with it.
	user, err := deleteLogin(r)
	if err == nil {
		ctx := context.WithoutCancel(r.Context())
		_, err = c.backend.Call(ctx, "kleeblatt.user.revoke", nil, user.Name)
	}
	redirectHome(w, r, err)
}
