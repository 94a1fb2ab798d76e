package clientcheck

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// preamble precedes each run of testdata/runs.txt, whose first lines describe the format.
const preamble = `
do a connect {"user": "ann", "kind": "page"}
do b connect {"user": "bob"}
do p connect {"kind": "publisher"}
`

func TestRuns(t *testing.T) {
	file, err := os.ReadFile("testdata/runs.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, run := range strings.Split(string(file), "\n== ")[1:] {
		title, script, _ := strings.Cut(run, "\n")
		t.Run(title, func(t *testing.T) {
			c := New(Notices{Always: []string{"evicted", "crashed"}, AfterFault: []string{"no_start"}})
			var want, wantOutcomes []string
			for line := range strings.Lines(preamble + script) {
				line = strings.TrimSpace(line)
				if problem, ok := strings.CutPrefix(line, "! "); ok {
					want = append(want, problem)
				} else if outcome, ok := strings.CutPrefix(line, "= "); ok {
					wantOutcomes = append(wantOutcomes, outcome)
				} else if line != "" {
					playLine(t, c, line)
				}
			}
			got := append(c.Violations(), c.Outstanding()...)
			if !slices.EqualFunc(got, want, strings.HasPrefix) {
				t.Errorf("got %q, want %q", got, want)
			}

			slices.Sort(wantOutcomes)
			if got := outcomeLines(c.Outcomes()); wantOutcomes != nil && !slices.Equal(got, wantOutcomes) {
				t.Errorf("got the outcomes %q, want %q", got, wantOutcomes)
			}
		})
	}
}

// outcomeLines returns the outcomes above 0, sorted.
func outcomeLines(outcomes Outcomes) (lines []string) {
	for kind, measures := range outcomes {
		for measure, n := range measures {
			if n > 0 {
				lines = append(lines, fmt.Sprintf("%s: %s %d", kind, measure, n))
			}
		}
	}
	slices.Sort(lines)
	return lines
}

func playLine(t *testing.T, c *Checker, line string) {
	head, object, hasFields := strings.Cut(line, "{")
	fields := Fields{}
	if hasFields {
		if err := json.Unmarshal([]byte("{"+object), &fields); err != nil {
			t.Fatalf("the script line %q has invalid JSON: %v", line, err)
		}
	}
	number := func(word string) int {
		n, err := strconv.Atoi(word)
		if err != nil {
			t.Fatalf("the script line %q has an invalid number: %v", line, err)
		}
		return n
	}
	do := func(name string, command Fields) {
		c.Command(name, command)
		c.Reply(name, Fields{"ok": Fields{}})
	}
	switch words := strings.Fields(head); words[0] {
	case "start":
		fields["op"] = words[2]
		c.Command(words[1], fields)
	case "do":
		fields["op"] = words[2]
		do(words[1], fields)
	case "reply":
		c.Reply(words[1], fields)
	case "emit":
		c.Event(words[1], words[2], fields)
	case "subscribe":
		do(words[1], Fields{"op": "subscribe", "on": "a", "topic": words[2], "options": fields})
	case "publish":
		for _, n := range words[3:] {
			do("publish"+n, Fields{
				"op":      "publish",
				"on":      "p",
				"topic":   words[1],
				"args":    []any{float64(number(n))},
				"options": fields,
			})
			for connection := range strings.SplitSeq(words[2][1:], "#") {
				c.Sent(words[1], number(n), number(connection))
			}
		}
	case "acknowledge":
		c.Acknowledged(words[1], number(words[2]))
	case "get":
		topic := text(fields["topic"])
		for _, n := range words[2:] {
			fields["topic"] = cmp.Or(topic, c.byNumber[number(n)].topic())
			fields["args"] = []any{float64(number(n))}
			c.Event(words[1], "event", fields)
		}
	case "receive":
		c.Received("a", number(words[1]))
	case "early":
		c.RespondedEarly("a", words[1])
	case "move":
		c.SessionChanged(words[1])
	case "cut":
		c.Interrupted(words[1])
	case "restore", "replace":
		c.SubscriptionBegan("a", words[1], fields, words[0] == "replace")
	case "outage":
		c.OutageBegan()
		c.OutageEnded()
	case "begin":
		c.OutageBegan()
	case "inject":
		c.CutBegan()
		c.CutEnded()
	case "shatter":
		c.MajorityLost()
	case "mend":
		c.OutageEnded()
	case "at":
		c.SetTime(time.Duration(number(words[1])) * time.Second)
	case "calm":
		c.FaultsEnded()
	default:
		t.Fatalf("%s: unknown statement", line)
	}
}

func TestOnlyRetriesOfManyPublishersMayArriveTwice(t *testing.T) {
	for publishers, want := range map[int]int{maxKnownPublishers: 2, maxKnownPublishers + 1: 1} {
		c := New(Notices{})
		playLine(t, c, "do a connect")
		playLine(t, c, "subscribe s t")
		for n := 1; n <= publishers; n++ {
			playLine(t, c, "do p connect")
			playLine(t, c, fmt.Sprint("publish t #1 ", n))
			playLine(t, c, fmt.Sprint("get s ", n))
		}

		c.Sent("t", 1, 2)
		playLine(t, c, "get s 1 2")

		if got := c.Violations(); len(got) != want {
			t.Errorf("with %d publishers, the violations are %q, want %d", publishers, got, want)
		}
	}
}
