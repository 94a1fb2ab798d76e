package main

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"

	"kleeblatt/chaos/bench/app"
	"kleeblatt/internal/testing/task"
)

// startCluster returns the WebSocket addresses of nodes that are ready.
func startCluster(t *testing.T, nodes int) (urls []string) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)

	var addresses []string
	for range nodes {
		l, err := listen("127.0.0.1:0", nodes-1)
		if err != nil {
			t.Fatal(err)
		}
		for _, address := range addresses {
			if err := l.dialPeer(t.Context(), address); err != nil {
				t.Fatal(err)
			}
		}

		at, err := syscall.Getsockname(l.listener)
		if err != nil {
			t.Fatal(err)
		}
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", at.(*syscall.SockaddrInet4).Port))
		running.Go(func() { l.serve(t.Context()) })
	}

	for _, address := range addresses {
		if err := task.RetryWithin(t.Context(), time.Minute, time.Millisecond, func(context.Context) error {
			response, err := http.Get("http://" + address)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if response.StatusCode != http.StatusOK {
				return fmt.Errorf("%s is not ready: %s", address, response.Status)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		urls = append(urls, "ws://"+address+"/")
	}
	return urls
}

// The generator fails a step unless every event and member arrives exactly once.
func TestFloorDeliversTheWholeWorkload(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			g := app.New(app.Config{Server: app.Floor, URLs: startCluster(t, nodes), Pages: 12})
			defer g.Close()

			for _, step := range []app.Step{
				app.LoadPages, app.CheckPages, app.PostEvents, app.PostArrays, app.FillHistories, app.JoinRooms,
				app.SendMessages, app.ClosePages, app.JoinCrowd, app.ChatInCrowd,
			} {
				if _, err := g.Run(t.Context(), step); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func TestResponseWaitsForThePeers(t *testing.T) {
	for command, want := range map[string]int{"L token": 0, "S topic": 2, "P topic event": 1, "K topic event": 1} {
		n := &node{topics: map[string]*topic{}}
		n.addLink(&conn{})
		n.addLink(&conn{})
		client := &conn{kind: clientConn}

		n.execute(client, []byte(command))

		if client.confirmations != want {
			t.Errorf("%q waits for %d peers, want %d", command, client.confirmations, want)
		}
	}
}

func TestOnlyLoopbackIsAccepted(t *testing.T) {
	if fd, _, err := newSocket("0.0.0.0:0"); err == nil {
		syscall.Close(fd)
		t.Error("the wildcard address is accepted, although the floor checks no input")
	}
}
