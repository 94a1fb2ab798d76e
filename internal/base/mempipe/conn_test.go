package mempipe

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWritesOfAllSizesArriveInOrder(t *testing.T) {
	want := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(want)
	a, b := New()
	go func() {
		defer a.Close()
		for rest, size := bytes.NewBuffer(want), 0; rest.Len() > 0; size += 997 {
			a.Write(rest.Next(size % (2 * bufferBytes)))
		}
	}()
	if got, err := io.ReadAll(b); !bytes.Equal(got, want) || err != nil {
		t.Errorf("read %d other bytes: %v", len(got), err)
	}
}

func TestBlockedCallsEnd(t *testing.T) {
	for name, c := range map[string]struct {
		interrupt         func(own, other *Conn)
		readErr, writeErr error
	}{
		"deadline": {func(own, _ *Conn) {
			own.SetDeadline(time.Now().Add(time.Second))
		}, os.ErrDeadlineExceeded, os.ErrDeadlineExceeded},
		"own end closes":   {func(own, _ *Conn) { own.Close() }, io.ErrClosedPipe, io.ErrClosedPipe},
		"other end closes": {func(_, other *Conn) { other.Close() }, io.EOF, io.ErrClosedPipe},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b := New()
			var calls sync.WaitGroup
			expect := func(call func([]byte) (int, error), want error) {
				if n, err := call(make([]byte, bufferBytes+1)); n != 0 || err != want {
					t.Errorf("%s: got %d, %v, want %v", name, n, err, want)
				}
			}
			for range 2 {
				calls.Go(func() { expect(a.Read, c.readErr) })
				calls.Go(func() { expect(a.Write, c.writeErr) })
			}
			synctest.Wait()
			c.interrupt(a, b)
			calls.Wait()
		})
	}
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

func TestNotifiedReaderGetsAllWritesAndTheEnd(t *testing.T) {
	want := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(want)
	a, b := New()
	go func() {
		defer a.Close()
		for rest, size := bytes.NewBuffer(want), 0; rest.Len() > 0; size += 997 {
			a.Write(rest.Next(size % (2 * bufferBytes)))
		}
	}()

	var got []byte
	isReadable := make(chan struct{}, 1)
	buf := make([]byte, 1000)
	for {
		b.NotifyWhenReadable(func() { isReadable <- struct{}{} })
		<-isReadable

		n, err := b.TryRead(buf)
		if err == io.EOF {
			break
		}
		if n == 0 {
			t.Fatalf("after a notification, TryRead returned no data and the error %v", err)
		}
		got = append(got, buf[:n]...)
	}

	if !bytes.Equal(got, want) {
		t.Errorf("read %d bytes that differ from the %d written", len(got), len(want))
	}
}
