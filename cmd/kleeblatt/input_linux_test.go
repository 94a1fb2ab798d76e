//go:build !slim && !portable

package main

import (
	"io"
	"os"
	"testing"
)

func TestPayloadInPipe(t *testing.T) {
	url := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]
	for _, input := range []string{"", "[1]\n"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		w.WriteString(input)
		w.Close()

		status := run(t.Context(), []string{"pub", "--url", url, "com.x"}, stdio{r, io.Discard, io.Discard})

		if (status == exitOK) != (input == "") {
			t.Errorf("with %q in a pipe, pub exited with status %d", input, status)
		}
		if rest, _ := io.ReadAll(r); string(rest) != input {
			t.Errorf("pub left %q in the pipe, want %q", rest, input)
		}
	}
}
