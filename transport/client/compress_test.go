package client_test

import (
	"strings"
	"testing"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/transport/client"
)

// Every mode works with a node that compresses, with one that declines, and over a transport
// without compression.
func TestCompression(t *testing.T) {
	n := nodetest.Start(t, "--compress", "on", "--admin", "off", "--gossip", "off", "--listen", "ws://127.0.0.1:0/ws",
		"--listen", "rs://127.0.0.1:0")
	text := strings.Repeat("clover", 1000)

	for _, url := range append(n.URLs(), urls[0]) {
		for _, mode := range []client.Compression{client.CompressOn, client.CompressContext} {
			c := dial(t, url, &client.Options{Compression: mode})
			events := make(chan string, 10)
			if _, err := c.Subscribe(patient(t), "com.compressed", nil, func(e *client.Event) {
				var got string
				e.Decode(&got)
				events <- got
			}); err != nil {
				t.Fatal(err)
			}

			publisher := dial(t, url, &client.Options{Compression: mode})
			if err := publisher.Publish(patient(t), "com.compressed", nil, text); err != nil {
				t.Fatal(err)
			}

			select {
			case got := <-events:
				if got != text {
					t.Errorf("%s, mode %d: got %.40q, want the published text", url, mode, got)
				}
			case <-patient(t).Done():
				t.Fatalf("%s, mode %d: the published event did not arrive", url, mode)
			}
			c.Close()
		}
	}

	if _, err := client.Dial(patient(t), urls, &client.Options{Compression: 9}); err == nil {
		t.Error("Dial accepted an unknown mode")
	}
}
