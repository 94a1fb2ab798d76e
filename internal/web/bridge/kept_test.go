package bridge

import (
	"fmt"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/web/pipe"
	"kleeblatt/internal/web/pool"
	"kleeblatt/transport/sse"
)

// scriptedStream is a kept stream whose router the test plays, in virtual time. The positions have
// the subscription id 1, and the only topic has 2.
type scriptedStream struct {
	*httptest.ResponseRecorder
	t      *testing.T
	router *pipe.Conn
	memory *pool.Pool
	result chan error
	mu     sync.Mutex // guards Body
	lastID string
}

func (s *scriptedStream) Write(text []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ResponseRecorder.Write(text)
}

// openScripted starts a stream, and confirms its subscriptions.
func openScripted(t *testing.T, parameters, lastID string) *scriptedStream {
	all, err := parseSubscriptions("topic=a&keep=true" + parameters)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := net.Pipe()
	s := &scriptedStream{
		ResponseRecorder: httptest.NewRecorder(),
		t:                t,
		router:           pipe.New(theirs, nil),
		memory:           pool.New(1<<20, pool.FullError{}),
		result:           make(chan error, 1),
		lastID:           lastID,
	}
	go func() {
		subscriber := newSubscriber(&sessionConn{Conn: pipe.New(ours, nil)}, s.memory)
		subscriber.recentValues.memory = pool.New(1<<20, pool.FullError{}).NewHold(subscriber.session.chargedTo)
		s.result <- serveKeptStream(s, subscriber, all, lastID)
	}()
	t.Cleanup(func() {
		s.router.Close()
		synctest.Wait()
		if s.memory.Used() != 0 {
			t.Errorf("%d bytes are still charged", s.memory.Used())
		}
	})
	s.expectRequest("on_position")
	s.expectRequest(`"x_keep":true},"a"`)
	s.send(`[33,1,1]`, `[33,2,2]`)
	return s
}

func (s *scriptedStream) expectRequest(part string) {
	s.t.Helper()
	s.router.NextMessageSize()
	if text, err := s.router.ReadMessage(); !strings.Contains(string(text), part) {
		s.t.Fatalf("the router got %s (%v), want %s", text, err, part)
	}
}

func (s *scriptedStream) send(messages ...string) {
	for _, m := range messages {
		s.router.Write(nil, []byte(m))
	}
}

// resume expects the resume call with these arguments, and completes it with the position p1.
func (s *scriptedStream) resume(arguments string) {
	s.t.Helper()
	s.expectRequest(`resume",[` + arguments)
	s.send(`[36,1,9,{},["p1",[]]]`, `[50,3,{},[{}]]`)
}

// expectEvents checks the types of the new complete events other than alive, and returns the new
// output.
func (s *scriptedStream) expectEvents(want string) string {
	s.t.Helper()
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	output := string(s.Body.Next(s.Body.Len()))
	var types []string
	blocks := strings.Split(output, "\n\n")
	for _, block := range blocks[:len(blocks)-1] {
		fields := map[string]string{"event": "message", "id": s.lastID}
		for line := range strings.SplitSeq(block, "\n") {
			name, value, _ := strings.Cut(line, ": ")
			fields[name] = value
		}
		s.lastID = fields["id"]
		if fields["event"] != "alive" { // some libraries also report a block without data
			types = append(types, fields["event"])
		}
	}
	if got := strings.Join(types, " "); got != want {
		s.t.Fatalf("got the events %q, want %q:\n%.2000s", got, want, output)
	}
	return output
}

const positionAfterGap = `[36,1,9,{},["p2",[{"reason":"evicted","subscriptions":[2],"complete":false}]]]`

func liveEvent(publication int) string { return fmt.Sprintf(`[36,2,%d,{},["live"]]`, publication) }

func TestHistoryFollowsEveryGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openScripted(t, "&last=5", "")
		s.resume("null")
		s.expectRequest(`last",[2,5]`)
		s.send(liveEvent(10),
			`[50,4,{"more":true},[{"timestamp":"now","subscription":2,"publication":10,"details":{},"args":[1,`+"\n\n"+
				`2]}]]`, liveEvent(11))
		const want = `{"topic":"a","complete":true,"more":true,"events":[{"id":10,"topic":"a","timestamp":"now","args":[1,2],"kwargs":{},"details":{}}]}`
		if output := s.expectEvents("history message"); !strings.Contains(output, "data: "+want+"\nid: ") {
			t.Errorf("got %s", output)
		}
		openScripted(t, "&last=5", s.lastID).resume(`"p1",[[2,10],[2,11]],[2]`)

		s.send(positionAfterGap, liveEvent(12))
		s.expectEvents("gap")
		next := openScripted(t, "&last=5", s.lastID) // the response breaks before the history
		next.resume(`"p2"`)
		next.expectRequest("last")

		s.expectRequest("last")
		s.send(`[8,48,5,{},"wamp.error.unavailable"]`, liveEvent(13)) // messages flow while the history is unavailable
		s.expectEvents("message")
		s.expectRequest("last")
		s.send(positionAfterGap, `[50,6,{}]`) // this result may predate the second gap
		s.expectRequest("last")
		s.send(`[50,7,{"complete":false}]`, liveEvent(14))
		if output := s.expectEvents("gap history history message"); !strings.Contains(output,
			`"complete":false,"more":false,"events":[]`) {
			t.Errorf("got %s", output)
		}
	})
}

func TestGapIsOwedUntilTheClientHasIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := openScripted(t, "", "")
		first.resume("null")
		first.expectEvents("")

		rejected := openScripted(t, "", first.lastID)
		rejected.expectRequest(`"p1"`)
		rejected.send(`[8,48,3,{},"wamp.error.invalid_argument"]`)
		rejected.expectRequest("null")
		rejected.send(`[36,1,9,{},["p2",[]]]`, liveEvent(10))
		<-time.After(maxResponseDelay)
		rejected.expectEvents("message")

		s := openScripted(t, "", rejected.lastID)
		s.resume("null")
		s.expectEvents("gap")
		s.send(`[36,1,9,{},["` + strings.Repeat("p", sse.MaxIDBytes) + `",[]]]`)
		s.expectEvents("")

		s = openScripted(t, "", s.lastID) // the id was too long
		s.resume("null")
		s.expectEvents("gap")

		s = openScripted(t, "", s.lastID)
		s.send(positionAfterGap, positionAfterGap)
		s.resume(`"p1"`)
		s.expectEvents("gap")
	})
}

// A parser that starts each response with an empty id has the right one after every event.
func TestFirstEventKeepsTheID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := openScripted(t, "", "")
		first.resume("null")
		first.expectEvents("")

		next := openScripted(t, "", first.lastID)
		next.expectRequest("resume") // the router is slow to respond
		<-time.After(maxResponseDelay)
		output := next.expectEvents("")
		if !strings.HasPrefix(output, "retry: ") || !strings.HasSuffix(output, "\nid: "+first.lastID+"\n\n") {
			t.Errorf("the response starts with %q", output)
		}
	})
}

func TestOnlyMembersGetATimedEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		listener := openScripted(t, "", "")
		member := openScripted(t, "&presence=true", "")
		listener.resume("null")
		member.resume("null")
		member.expectRequest(`"x_presence":true`)
		member.send(`[33,4,3]`, `[36,3,9,{},[{"members":[],"partial":true}]]`)
		if output := member.expectEvents("presence"); !strings.Contains(output,
			`data: {"topic":"a","members":[],"partial":true}`+"\n") {
			t.Errorf("got %s", output)
		}
		<-member.result
		isRenewal := strings.Contains(member.expectEvents("end"),
			"retry: 250\nevent: end\n"+`data: {"reason":"wamp.close.normal"`)
		if took := time.Since(start); took < 90*time.Second || took > 2*time.Minute || !isRenewal {
			t.Errorf("the response ended after %v, or for another reason", took)
		}
		for range 100 {
			<-time.After(9 * time.Second)
			if !strings.Contains(listener.expectEvents(""), "event: alive\ndata: {}\n") {
				t.Fatal("OkHttp would have timed out")
			}
		}
	})
}

func TestLargeHistoryWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openScripted(t, "&last=5", "")
		s.resume("null")
		s.expectRequest("last")
		other, err := s.memory.Take(sessionConn{}.chargedTo, s.memory.Size())
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, other.Release)
		s.send(`[50,4,{},[{"timestamp":"now","publication":10,"details":{},"args":["` + strings.Repeat("a", 2<<20) +
			`"]}]]`)
		s.expectEvents("history")
	})
}
