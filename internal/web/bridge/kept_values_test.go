package bridge

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/wamp/codec"
)

const (
	exactFollower   = "&get_retained=true"
	patternFollower = "&match=prefix&get_retained=true"

	asLive       = ""
	asRetained   = `,"retained":true`
	asCorrection = `,"retained":true,"x_correction":true`
	asCleared    = asCorrection + `,"_cleared":true`
)

// valueEvent returns an event of the topic "a". Its argument is its publication id.
func valueEvent(publication, version int, kind string) string {
	return topicValueEvent("a", publication, version, kind)
}

func topicValueEvent(topic string, publication, version int, kind string) string {
	return fmt.Sprintf(`[36,2,%d,{"topic":%q,"_ver":%d%s},[%[1]d]]`, publication, topic, version, kind)
}

// confirm responds to the router's next request, which must contain part.
func (s *scriptedStream) confirm(part string, events ...string) {
	s.t.Helper()
	s.router.NextMessageSize()
	text, err := s.router.ReadMessage()
	if !strings.Contains(string(text), part) {
		s.t.Fatalf("the router got %s (%v), want %s", text, err, part)
	}

	request := strings.Split(string(text), ",")[1]
	s.send(events...)
	if strings.HasPrefix(string(text), "[48,") {
		s.send(`[50,` + request + `,{}]`)
	} else {
		s.send(`[33,` + request + `,2]`)
	}
}

// sendRetained responds to a request for the retained events.
func (s *scriptedStream) sendRetained(events ...string) {
	s.t.Helper()
	s.confirm("get_retained")
	s.confirm(`},"a"`, events...)
}

var shownPattern = regexp.MustCompile(`event: gap|"cleared":true|"args":\[\d+\]`)

// expectShown checks the new gap notices, cleared events and values.
func (s *scriptedStream) expectShown(want string) {
	s.t.Helper()
	<-time.After(maxResponseDelay)
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()

	var got []string
	for line := range strings.Lines(string(s.Body.Next(s.Body.Len()))) {
		if id, ok := strings.CutPrefix(line, "id: "); ok {
			s.lastID = strings.TrimSpace(id)
		} else if shown := shownPattern.FindString(line); shown != "" {
			got = append(
				got,
				strings.NewReplacer(`event: `, "", `"args":[`, "", "]", "", `":true`, "", `"`, "").Replace(shown),
			)
		}
	}
	if strings.Join(got, " ") != want {
		s.t.Fatalf("the client shows %q, want %q", strings.Join(got, " "), want)
	}
}

// openWithValues returns the first response of a client, after these events.
func openWithValues(t *testing.T, parameters string, events ...string) *scriptedStream {
	s := openScripted(t, parameters, "")
	s.resume("null")
	s.confirm(`},"a"`, events...)
	return s
}

func (s *scriptedStream) reconnect(parameters string) *scriptedStream {
	next := openScripted(s.t, parameters, s.lastID)
	next.resume(`"p1"`)
	return next
}

// forBothMatches runs a test with an exact topic and with a pattern.
func forBothMatches(t *testing.T, test func(t *testing.T, parameters string)) {
	for _, parameters := range []string{exactFollower, patternFollower} {
		synctest.Test(t, func(t *testing.T) { test(t, parameters) })
	}
}

func TestStreamSkipsOlderAndRepeatedValues(t *testing.T) {
	forBothMatches(t, func(t *testing.T, parameters string) {
		s := openWithValues(t, parameters, valueEvent(3, 2*versionsPerMinute, asRetained))

		s.send(valueEvent(1, 10, asLive), valueEvent(3, 2*versionsPerMinute, asLive),
			valueEvent(9, 2*versionsPerMinute, asCorrection+`,"_original":3`))
		s.expectShown("3")

		s.send(valueEvent(1, 10, asCorrection), valueEvent(2, 10, asLive))
		s.expectShown("1 2")
	})
}

func TestResumedStreamRepeatsNoValue(t *testing.T) {
	forBothMatches(t, func(t *testing.T, parameters string) {
		first := openWithValues(t, parameters, valueEvent(2, 20, asRetained))
		first.expectShown("2")

		next := first.reconnect(parameters)
		next.sendRetained(valueEvent(2, 20, asRetained))
		next.send(valueEvent(2, 20, asLive), valueEvent(1, 10, asLive))

		next.expectShown("")
	})
}

func TestResumedStreamGetsTheStoredValue(t *testing.T) {
	// A premature testament has the version of the stored value.
	for _, storedVersion := range []int{20, 30} {
		forBothMatches(t, func(t *testing.T, parameters string) {
			first := openWithValues(t, parameters, valueEvent(2, 20, asLive))
			first.expectShown("2")

			next := first.reconnect(parameters)
			next.sendRetained(valueEvent(3, storedVersion, asRetained))

			next.expectShown("3")
		})
	}
}

func TestResumedStreamSkipsTheValuesThatTheStoredOneHasOvertaken(t *testing.T) {
	forBothMatches(t, func(t *testing.T, parameters string) {
		first := openWithValues(t, parameters, valueEvent(1, 10, asRetained))
		first.expectShown("1")

		next := first.reconnect(parameters)
		next.sendRetained(valueEvent(3, 30, asRetained))
		next.send(valueEvent(2, 20, asLive), valueEvent(3, 30, asLive), valueEvent(4, 40, asLive))

		next.expectShown("3 4")
	})
}

func TestResumedStreamGoesBackOnlyForACorrection(t *testing.T) {
	forBothMatches(t, func(t *testing.T, parameters string) {
		first := openWithValues(t, parameters, valueEvent(2, 20, asLive))
		first.expectShown("2")

		next := first.reconnect(parameters)
		next.sendRetained(valueEvent(1, 10, asRetained))
		next.confirm(`"x_missing":["a"]`)
		next.expectShown("")

		next.send(valueEvent(1, 10, asCorrection))
		next.expectShown("1")
	})
}

func TestResumedStreamLosesOnlyAValueThatIsGone(t *testing.T) {
	forBothMatches(t, func(t *testing.T, parameters string) {
		first := openWithValues(t, parameters, valueEvent(7, 20, asRetained))
		first.expectShown("7")

		next := first.reconnect(parameters)
		next.sendRetained()
		next.confirm(`"x_missing":["a"]`, valueEvent(8, 19, asCleared))
		next.expectShown("")

		next.send(valueEvent(9, 20, asCleared))
		next.expectShown("cleared")
	})
}

func TestGapRepeatsTheValuesButNoOlderOne(t *testing.T) {
	for events, want := range map[[2]string]string{
		{valueEvent(2, 20, asRetained), valueEvent(1, 10, asLive)}:       "gap 2",
		{valueEvent(1, 10, asRetained), valueEvent(2, 20, asCorrection)}: "gap 2",
		{valueEvent(4, 40, asRetained), valueEvent(3, 30, asLive)}:       "gap 4",
	} {
		forBothMatches(t, func(t *testing.T, parameters string) {
			first := openWithValues(t, parameters, valueEvent(2, 20, asRetained))
			first.expectShown("2")

			next := openScripted(t, parameters, first.lastID)
			next.send(positionAfterGap)
			next.resume(`"p1"`)
			next.sendRetained(events[:]...)

			next.expectShown(want)
		})
	}
}

// largePattern returns the retained events of the topics from first to last, and what they show.
func largePattern(first, last int) (events []string, shown string) {
	var numbers []string
	for n := first; n <= last; n++ {
		events = append(events, numberedValue(n, n, asRetained))
		numbers = append(numbers, fmt.Sprint(n))
	}
	return events, strings.Join(numbers, " ")
}

// numberedValue returns an event whose version follows its publication id.
func numberedValue(topic, publication int, kind string) string {
	return topicValueEvent(fmt.Sprintf("a.%03d", topic), publication, 10+publication, kind)
}

// interruptLargePattern returns a response that has sent 200 of 300 values, and some other events.
func interruptLargePattern(t *testing.T) *scriptedStream {
	events, shown := largePattern(1, 200)
	s := openScripted(t, patternFollower, "")
	s.resume("null")
	s.send(numberedValue(250, 250, asRetained+","+codec.AheadMark))
	s.send(events...)
	s.send(numberedValue(7, 1007, asLive))
	s.expectShown("250 " + shown + " 1007")
	return s
}

func TestLargePatternContinuesAfterTheCursor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, _ := largePattern(1, 300)
		events[6] = numberedValue(7, 1007, asRetained)
		events[7] = numberedValue(8, 1008, asRetained)
		_, before := largePattern(201, 249)
		_, after := largePattern(251, 300)

		next := interruptLargePattern(t).reconnect(patternFollower)
		next.send(numberedValue(8, 1008, asLive), numberedValue(200, 200, asLive))
		next.sendRetained(events...)

		next.expectShown("1008 " + before + " " + after)
	})
}

func TestLargePatternStartsOverIfAValueIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, all := largePattern(2, 200)
		events[5] = numberedValue(7, 1007, asRetained)

		next := interruptLargePattern(t).reconnect(patternFollower)
		next.sendRetained(events...)
		next.sendRetained(events...)

		next.expectShown("gap " + strings.Replace(all, " 7 ", " 1007 ", 1))
	})
}

func TestLargePatternIsDiscardedAfterAnyGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, all := largePattern(1, 300)

		next := openScripted(t, patternFollower, interruptLargePattern(t).lastID)
		next.send(positionAfterGap)
		next.resume(`"p1"`)
		next.sendRetained(events...)

		next.expectShown("gap gap " + all)
	})
}

func TestLargePatternEndsWithTheNewestValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, all := largePattern(2, 300)
		first := openWithValues(t, patternFollower, events...)
		first.send(numberedValue(2, 1, asLive), numberedValue(300, 1, asLive))
		first.expectShown(all)

		next := first.reconnect(patternFollower)
		next.sendRetained(events...)
		next.send(numberedValue(300, 1, asLive), numberedValue(300, 300, asLive))

		next.expectShown("gap " + all)
	})
}

func TestRefusedRetainedEventsFailTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := interruptLargePattern(t).reconnect(patternFollower)
		refused.expectRequest("get_retained")

		refused.send(`[8,32,4,{},"wamp.error.authorization_failed"]`)

		if <-refused.result == nil {
			t.Error("the request has succeeded without the retained events")
		}
	})
}

type publicationRecorder []uint64

func (r *publicationRecorder) writeMessageChunk(head eventHead, _ []byte, _ bool) {
	*r = append(*r, head.publication)
}

func TestStreamWithoutKeepSkipsOlderValuesOfFollowedTopics(t *testing.T) {
	var got publicationRecorder
	filter := valueFilter{&subscriber{followedIDs: []uint64{1}}, &got}

	for _, subscription := range []uint64{1, 2} {
		for _, n := range []uint64{20, 10, 30} {
			head := eventHead{subscriptionID: subscription, publication: n, original: n, version: n}
			filter.writeMessageChunk(head, nil, true)
		}
	}

	if want := "[20 30 20 10 30]"; fmt.Sprint(got) != want {
		t.Errorf("the client gets %v, want %s", got, want)
	}
}
