package mempipe

import (
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/net/nettest"
)

func TestConformsToNetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		a, b := New()
		return a, b, func() {
			a.Close()
			b.Close()
		}, nil
	})
}

func TestBufferIsLimitedAndOutlivesTheWriter(t *testing.T) {
	a, b := New()
	if !a.TryWrite(make([]byte, bufferBytes-1)) || a.TryWrite([]byte("ab")) {
		t.Error("TryWrite must accept exactly the writes that fit")
	}
	a.Close()
	if a.TryWrite([]byte("a")) {
		t.Error("TryWrite succeeded after Close")
	}
	if got, err := io.ReadAll(b); len(got) != bufferBytes-1 || err != nil {
		t.Errorf("read %d bytes: %v", len(got), err)
	}
}

func TestSmallWritesDoNotOvertakeABlockedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := New()
		writes := []string{"first", strings.Repeat("x", bufferBytes), "last"}
		for _, text := range writes {
			go io.WriteString(a, text)
			synctest.Wait()
		}
		if a.TryWrite([]byte("!")) {
			t.Error("TryWrite succeeded during a blocked write")
		}
		want := strings.Join(writes, "")
		got := make([]byte, len(want))
		if _, err := io.ReadFull(b, got); string(got) != want || err != nil {
			t.Errorf("got %.20q: %v", got, err)
		}
	})
}
