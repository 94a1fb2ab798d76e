package client_test

import (
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
)

// TestMain starts the node that the examples talk with.
func TestMain(m *testing.M) {
	os.Exit(func() int {
		n, err := start()
		if err != nil {
			fmt.Println(err)
			return 1
		}
		defer n.Close()

		urls = n.URLs()
		return m.Run()
	}())
}

func start() (*node.Node, error) {
	cfg, err := config.Parse([]string{
		"--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "off", "--workers", "2",
	})
	if err != nil {
		return nil, err
	}

	n, err := node.Start(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return n, n.WaitReady(30 * time.Second)
}
