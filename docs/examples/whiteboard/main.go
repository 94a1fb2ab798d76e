package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"kleeblatt/transport/client"
)

var nodes = strings.Fields(os.Getenv("NODES"))

func main() {
	var err error
	switch {
	case len(nodes) == 0 || os.Getenv("TOKEN_SECRET") == "":
		log.Fatal("set the variables NODES and TOKEN_SECRET")
	case len(os.Args) == 3 && os.Args[1] == "web":
		err = serveWeb(os.Args[2])
	case len(os.Args) == 3 && os.Args[1] == "replica":
		err = runReplica(os.Args[2])
	default:
		log.Fatal("usage: whiteboard web ADDRESS | whiteboard replica NAME")
	}
	if err != nil {
		log.Fatal(err)
	}
}

// runReplica serves the procedures of all rooms until SIGTERM or Ctrl-C.
func runReplica(name string) error {
	log.SetPrefix(name + ": ")
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()

	db, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	if err := db.Ping(ctx); err != nil {
		return err
	}

	login := client.Token(func(context.Context) (string, error) {
		return signToken(name, "backend", "")
	})
	dialOptions := &client.Options{Login: login, Wait: true}
	session, err := client.Dial(ctx, nodes, dialOptions)
	if err != nil {
		return err
	}
	defer session.Close()

	games := &gameServer{db: db, session: session, rooms: map[string]*room{}}
	documents := &documentServer{db: db, session: session}
	handlers := map[string]client.Handler{
		"app.room..game.load":        games.load,
		"app.room..game.wake":        games.wake,
		"app.room..game.catch":       games.catch,
		"app.room..document.load":    documents.load,
		"app.room..document.append":  documents.append,
		"app.room..document.compact": documents.compact,
	}
	options := client.RegisterOptions{
		Match:  client.Wildcard,
		Invoke: client.RoundRobin,
		Shard:  name,
	}
	var registrations []*client.Registration
	for pattern, handler := range handlers {
		registration, err := session.Register(ctx, pattern, &options, handler)
		if err != nil {
			return err
		}
		registrations = append(registrations, registration)
	}
	log.Printf("ready: pid %d", os.Getpid())

	<-ctx.Done()
	deadline, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for _, registration := range registrations {
		if err := registration.Drain(deadline); err != nil {
			return err
		}
	}
	return nil
}

// roomOf returns the room in a procedure's name, such as "red" in app.room.red.game.catch.
func roomOf(call *client.Invocation) string {
	return strings.Split(call.Procedure, ".")[2]
}

// publish sends a committed change to the pages of a room, in the form that sync expects.
func publish(ctx context.Context, c *client.Client, topic string, version int64, change any) error {
	return c.Publish(ctx, topic, nil, change, client.Keywords{"version": version})
}
