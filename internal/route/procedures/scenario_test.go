package procedures

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/testing/golden"
	"kleeblatt/internal/wamp"
)

func number(s string) (n uint64) {
	if _, err := fmt.Sscan(s, &n); err != nil {
		panic("no number: " + s)
	}
	return n
}

// Each file in testdata lists commands, followed by their output indented by two spaces:
//
//	register CALLEE INVOKE MATCH PROCEDURE [node N] [order N]       callees are single letters; order is else by arrival
//	unregister CALLEE MATCH PROCEDURE [node N]
//	lost NODE
//	call PROCEDURE [without CALLEES] [times N] [random N]
func TestIndexScenarios(t *testing.T) {
	golden.RunFiles(t, "testdata/*.txt", func(_ *testing.T, script string) string {
		s := indexScenario{}
		return golden.RunScript(script, s.act)
	})
}

type indexScenario struct {
	x     *Index
	clock uint64
}

func (s *indexScenario) act(cmd []string) []string {
	opt := func(name string, deflt string) string {
		for i := 0; i+1 < len(cmd); i++ {
			if cmd[i] == name {
				return cmd[i+1]
			}
		}
		return deflt
	}
	key := func(match, procedure string) Key {
		m, ok := wamp.ParseMatch([]byte(match))
		if !ok {
			panic("no match policy: " + match)
		}
		return Key{m, strings.Trim(procedure, `"`)}
	}

	node := uint8(number(opt("node", "0")))
	switch cmd[0] {
	case "register":
		invoke, ok := wamp.ParseInvoke([]byte(cmd[2]))
		if !ok {
			panic("no invocation policy: " + cmd[2])
		}

		s.clock += 10
		order := number(opt("order", fmt.Sprint(s.clock)))
		c := Callee{Node: node, NodeName: fmt.Sprint("node", node), Session: uint64(cmd[1][0]), Order: order}
		s.x = s.x.WithCallee(key(cmd[3], cmd[4]), s.clock, invoke, c)
	case "unregister":
		s.x = s.x.WithoutCallee(key(cmd[2], cmd[3]), node, uint64(cmd[1][0]))
	case "lost":
		s.x = s.x.WithoutNode(uint8(number(cmd[1])))
	case "call":
		r := s.x.Match([]byte(cmd[1]))
		if r == nil {
			return []string{"no such procedure"}
		}

		without := opt("without", "")
		line := ""
		for range number(opt("times", "1")) {
			c := r.Pick(number(opt("random", "0")), func(c *Callee) bool {
				return !strings.ContainsRune(without, rune(c.Session))
			})
			if c == nil {
				line += "-"
			} else {
				line += string(rune(c.Session))
			}
		}
		return []string{fmt.Sprintf("%v %q %v: %s", r.Match, r.Procedure, r.Invoke, line)}
	default:
		panic("no such command: " + cmd[0])
	}

	return nil
}
