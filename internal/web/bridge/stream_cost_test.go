package bridge

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"kleeblatt/internal/base/mempipe"
	"kleeblatt/internal/web/pipe"
	"kleeblatt/internal/web/pool"
)

// countingResponse counts the flushes of a response, each of which is a system call.
type countingResponse struct {
	*httptest.ResponseRecorder
	flushCount   int
	flushedBytes int
}

func (r *countingResponse) Flush() {
	r.flushCount++
	r.flushedBytes = r.Body.Len()
}

// newPipedSubscriber returns a subscriber, and the router's end of its connection.
func newPipedSubscriber() (*subscriber, *mempipe.Conn) {
	ours, router := mempipe.New()
	return newSubscriber(&sessionConn{Conn: pipe.New(ours, nil)}, pool.New(1<<20, pool.FullError{})), router
}

// rawSocketFrame frames a message of less than 64 KiB.
func rawSocketFrame(message string) string {
	return string([]byte{0, 0, byte(len(message) >> 8), byte(len(message))}) + message
}

func TestBurstOfEventsIsFlushedOnce(t *testing.T) {
	const events, ping = 100, "\x01\x00\x00\x00"

	for _, query := range []string{"topic=a", "topic=a&keep=true"} {
		synctest.Test(t, func(t *testing.T) {
			s, router := newPipedSubscriber()
			defer router.Close()
			w := &countingResponse{ResponseRecorder: httptest.NewRecorder()}
			send := func(frames string) {
				router.Write([]byte(frames))
				synctest.Wait()
			}

			if all, _ := parseSubscriptions(query); hasKeptTopic(all) {
				go serveKeptStream(w, s, all, "")
				for _, message := range []string{`[33,1,1]`, `[33,2,2]`, `[36,1,9,{},["p1",[]]]`, `[50,3,{},[{}]]`} {
					send(rawSocketFrame(message))
				}
			} else {
				out := startEventStream(w, nil, heartbeatComment, func() {})
				go func() { out.end(s.forwardEvents(out)) }()
				synctest.Wait()
			}
			w.flushCount = 0

			var burst strings.Builder
			for i := range events { // four of them fill the read buffer
				burst.WriteString(rawSocketFrame(fmt.Sprintf(`[36,2,%d,{},["%234s"]]`, 100+i, "")))
			}
			send(burst.String() + ping)

			if w.flushCount != 1 {
				t.Errorf("%s: a burst of %d events was flushed %d times, want once", query, events, w.flushCount)
			}
			if n := strings.Count(w.Body.String()[:w.flushedBytes], `"args"`); n != events {
				t.Errorf("%s: %d of %d events were flushed", query, n, events)
			}
		})
	}
}

type discardedMessages struct{}

func (discardedMessages) writeMessageChunk(eventHead, []byte, bool) {}

func TestForwardingAnEventDoesNotAllocate(t *testing.T) {
	s, router := newPipedSubscriber()
	defer router.Close()
	frame := []byte(rawSocketFrame(`[36,2,7,{"publisher":1},["` + strings.Repeat("x", 1000) + `"],{"a":1}]`))

	allocations := testing.AllocsPerRun(1000, func() {
		router.Write(frame)
		size, _ := s.session.NextMessageSize()
		if err := s.forwardEvent(discardedMessages{}, size); err != nil {
			t.Fatal(err)
		}
	})

	// The race detector makes a sync.Pool drop a quarter of its values.
	if allocations > 2 {
		t.Errorf("forwarding an event takes %v allocations, want none", allocations)
	}
}
