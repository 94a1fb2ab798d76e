//go:build unix

package clients

import (
	"os"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

func TestClientsCompressJS(t *testing.T) {
	t.Parallel()
	dir, node := javaScript(t)
	p := e2e.StartCompressing(t)
	runClient(t, dir, node, "autobahn_compress.mjs", p.WS())
	e2e.ExpectCompression(t, p, "sent", "received")
}

func TestClientsCompressPython(t *testing.T) {
	t.Parallel()
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	p := e2e.StartCompressing(t)
	runClient(t, "testdata", python, "autobahn_compress.py", p.WS())
	e2e.ExpectCompression(t, p, "sent", "received")
}
