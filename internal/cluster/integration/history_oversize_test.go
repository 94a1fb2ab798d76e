package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

var oversizedValue = strings.Repeat("x", 300<<10)

// expectRead checks a read of a history on all nodes. want lists the values, followed by "evicted"
// if the result has that notice. arguments follow the subscription id.
func (w *durableWorld) expectRead(topic, procedure, arguments, want string) {
	w.T.Helper()
	for _, name := range w.names() {
		c := w.Join(w.running[name], "realm1")
		id := subscribedID.FindStringSubmatch(c.Must("[33,", `[32,1,{},%q]`, topic))[1]
		result := c.Must("[50,", `[48,2,{},%q,[%s%s]`, procedure, id, arguments)
		c.Leave()

		var got []string
		for _, m := range historyValue.FindAllStringSubmatch(result, -1) {
			got = append(got, m[1])
		}
		if strings.Contains(result, `"complete":false`) && strings.Contains(result, `"evicted"`) {
			got = append(got, "evicted")
		}
		if strings.Join(got, " ") != want {
			w.T.Errorf("%s of %s with %s on %s returns %q, want %q", procedure, topic, arguments, name, got, want)
		}
	}
}

func TestReadThatSpansAnOversizedEventHasANotice(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"a"}, {"a", "b", "c"}} {
		for _, topic := range []string{"log", "room.1", "room.2", "room.3"} {
			t.Run(fmt.Sprint(names, topic), func(t *testing.T) {
				w := newLoneWorld(t, names...)
				publisher := w.Join(0, "realm1")
				publish := func(value string) (id string) {
					w.Advance(time.Second)
					return messageField(
						t,
						publisher.Must("[17,", `[16,1,{"acknowledge":true},%q,[%q]]`, topic, value),
						2,
					)
				}
				expect := func(options, want string) {
					t.Helper()
					w.expectRead(topic, wamp.ProcedureGetEvents, "],{"+options+"}", want)
				}

				first := publish("1")
				publish(oversizedValue)
				expect(`"after_publication":`+first, "evicted")
				last := publish("3")

				for range 2 {
					expect("", "1 3 evicted")
					expect(`"after_publication":`+first+`,"before_publication":`+last, "evicted")
					expect(`"from_publication":`+last, "3")
					expect(`"reverse":true,"limit":1`, "3")
					if topic != "log" {
						w.expectRead(topic, wamp.ProcedureLast, ",2]", "1 3 evicted")
						w.expectRead(topic, wamp.ProcedureLast, ",1]", "3")
					}

					w.Advance(time.Second)
					w.crash()
					w.start(names...)
				}

				w.publish("a", "realm1", "", topic, "4", "5", "6")
				expect("", "4 5 6")
			})
		}
	}
}

func TestOversizedFirstEventHasANotice(t *testing.T) {
	w := newLoneWorld(t, "a", "b", "c")
	for _, topic := range []string{"log", "room.1", "room.2", "room.3"} {
		w.publish("a", "realm1", "", topic, oversizedValue)
	}
	w.Advance(time.Second)
	w.crash()
	w.start("a", "b", "c")

	for _, topic := range []string{"log", "room.1", "room.2", "room.3"} {
		w.expectRead(topic, wamp.ProcedureGetEvents, "]", "evicted")
	}
	w.expectRead("room.4", wamp.ProcedureGetEvents, "]", "")

	w.Join(w.running["b"], "realm1").Must("[50,", `[48,1,{},"kleeblatt.history.clear",["room.1"]]`)
	w.expectRead("room.1", wamp.ProcedureGetEvents, "]", "")
}

// Consecutive publications without options share a shorter path, which records nothing.
func TestEventRightAfterAnOversizedOneIsRecorded(t *testing.T) {
	w := newLoneWorld(t, "a")
	c := w.Join(0, "realm1")

	c.Send(fmt.Appendf(nil, `[16,1,{},"room.1",[%q]]`, oversizedValue))
	c.Send([]byte(`[16,2,{},"room.1",["small"]]`))

	w.expectRead("room.1", wamp.ProcedureGetEvents, "]", "small evicted")
}
