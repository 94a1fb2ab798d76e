package conformance

import (
	"fmt"
	"strings"
	"testing"
)

// retained subscribes with get_retained, returns the retained events, and unsubscribes. The events
// arrive before the response to the next request.
func (p *peer) retained(topic, options string) (events [][]any) {
	p.t.Helper()
	if options != "" {
		options = "," + options
	}
	id := p.subscribe(topic, `{"get_retained":true`+options+`}`)
	events = p.drain()
	p.unsubscribe(id)
	return events
}

// soon polls until the node of s has n retained events for topic, because publications may still be
// in flight.
func (p *place) soon(s *peer, topic, options string, n int) (events [][]any) {
	p.Helper()
	p.eventually(fmt.Sprintf("%d events of %s are retained", n, topic), func() bool {
		events = s.retained(topic, options)
		return len(events) == n
	})
	return events
}

func TestRET_01_RET_02_RET_03_RET_06_LastEventIsRetained(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		b := p.join("B")
		c := p.join("C")
		topic := p.uri("state")
		first := a.publish(topic, `"retain":true`, `,["one",-1.5,null,{"a":[true]}],{"k":"v"}`)
		a.publish(topic, "", `,["ordinary"]`)
		a.publish(topic, `"retain":false`, `,["ordinary"]`)
		for _, s := range []*peer{b, c} {
			e := p.soon(s, topic, "", 1)[0]
			if err := matches(e, `[36,"*",%d,{"retained":true},["one",-1.5,null,{"a":[true]}],{"k":"v"}]`,
				first); err != nil {
				t.Error(err) // the original id
			}
		}
		if e := b.retained(p.uri("other"), ""); len(e) > 0 {
			t.Errorf("another topic has the retained event %s", show(e[0]))
		}
		s := b.subscribe(topic, `{}`)
		b.quiet()
		b.unsubscribe(s)
		s = b.subscribe(topic, `{"get_retained":false}`)
		b.quiet()
		p.settle()
		second := a.publish(topic, `"retain":true`, `,["two"]`)
		m := b.expect(`[36,%d,%d,{},["two"]]`, s, second)
		if d := m[3].(map[string]any); d["retained"] != nil && d["retained"] != false {
			t.Errorf("a live event is marked as retained: %s", show(m))
		}
		p.eventually("the second event is retained", func() bool {
			e := c.retained(topic, "")
			return len(e) == 1 && matches(e[0], `[36,"*",%d,{"retained":true},["two"]]`, second) == nil
		})
	})
}

func TestRET_04_RET_05_P14_ReceiverFiltersApply(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		b := p.join("B")
		c := p.join("C")
		topic := func(n int) string { return p.uri(fmt.Sprint("state", n)) }
		for i, options := range []string{
			`"eligible_authrole":["admin"]`, fmt.Sprintf(`"eligible":[%d]`, c.id), fmt.Sprintf(`"exclude":[%d]`, b.id),
			`"exclude_authrole":["anonymous"]`, fmt.Sprintf(`"eligible_authid":[%q]`, c.details["authid"]),
			fmt.Sprintf(`"exclude_authid":[%q]`, b.details["authid"]),
		} {
			a.publish(topic(i), `"retain":true`, `,["for all"]`)
			a.publish(topic(i), `"retain":true,`+options, fmt.Sprintf(`,["some",%d]`, i))
			a.publish(topic(i+100), `"retain":true,`+options, `,["some"]`)
		}
		forC := []bool{false, true, true, false, true, true}
		p.soon(b, p.uri("state"), `"match":"prefix"`, 6) // the six topics below 100, and none above
		p.soon(c, p.uri("state"), `"match":"prefix"`, 10)
		for i, some := range forC {
			for s, want := range map[*peer]bool{b: false, c: some} {
				text := `["for all"]`
				if want {
					text = fmt.Sprintf(`["some",%d]`, i)
				}
				if err := matches(s.retained(topic(i), "")[0], `[36,"*","*",{"retained":true},%s]`, text); err != nil {
					t.Errorf("%s, list %d: %v", s.name, i, err)
				}
				if got := s.retained(topic(i+100), ""); (len(got) == 1) != want {
					t.Errorf("%s, list %d: %d events", s.name, i, len(got))
				}
			}
		}
		mine := p.uri("mine")
		a.publish(mine, `"retain":true`, `,["x"]`)
		a.publish(mine+".too", `"retain":true,"exclude_me":false,"disclose_me":true`, `,["y"]`)
		p.soon(b, mine, `"match":"prefix"`, 2)
		e := a.retained(mine, `"match":"prefix"`) // its own events only if exclude_me was false
		if len(e) != 1 ||
			matches(e[0], `[36,"*","*",{"retained":true,"topic":%q,"publisher":%d},["y"]]`, mine+".too", a.id) != nil {
			t.Errorf("unexpected retained event for its publisher: %s", show(e[0]))
		}
	})
}

func TestRET_07_RetainedEventFollowsSubscribed(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		b := p.join("B")
		topic := p.uri("state")
		a.publish(topic, `"retain":true`, `,[1]`)
		p.soon(b, topic, "", 1)
		for i := range 20 {
			r := b.nextRequest()
			b.send(`[32,%d,{"get_retained":true},%q]`, r, topic)
			id := num(b.expect(`[33,%d,"*"]`, r)[2])
			b.expect(`[36,%d,"*",{"retained":true},[1]]`, id)
			if i%2 == 0 {
				b.unsubscribe(id)
			}
		}
	})
}

func TestRET_08_RET_09_OneForEachTopicOfAPattern(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		b := p.join("B")
		ids := map[string]uint64{}
		for _, last := range []string{"b.x", "a.x", "a.x", "a.y", "c.z.x"} {
			ids[last] = a.publish(p.uri(last), `"retain":true`, fmt.Sprintf(`,[%q]`, last))
		}
		for _, c := range []struct {
			match, uri string
			want       []string
		}{
			{"prefix", p.uri(""), []string{"a.x", "a.y", "b.x", "c.z.x"}},
			{"prefix", p.uri("a"), []string{"a.x", "a.y"}},
			{"wildcard", p.uri(".x"), []string{"a.x", "b.x"}},
			{"exact", p.uri("a.x"), []string{"a.x"}},
		} {
			p.eventually("all events are retained", func() bool {
				got := b.retained(c.uri, fmt.Sprintf(`"match":%q`, c.match))
				if len(got) != len(c.want) {
					return false
				}
				for i, last := range c.want {
					topic := ""
					if c.match != "exact" {
						topic = fmt.Sprintf(`,"topic":%q`, p.uri(last))
					}
					// the original id
					if matches(got[i], `[36,"*",%d,{"retained":true%s},[%q]]`, ids[last], topic, last) != nil {
						return false
					}
				}
				return true
			})
		}
	})
}

// An event without a payload is retained like any other, and does not delete the topic's event
// (RET-12, A-21).
func TestRET_10_RET_12_RetentionEdgeCases(t *testing.T) {
	withNewCluster(t, func(p *place) {
		a := p.join("A")
		b := p.join("B")
		for i := range 3 {
			a.publish(p.uri(fmt.Sprint("t", i)), `"retain":true`, fmt.Sprintf(`,[%d]`, i))
		}
		p.settle()
		if got := b.retained(p.uri("t"), `"match":"prefix"`); len(got) != 2 {
			t.Errorf("%d events are retained, want 2", len(got))
		}
		a.publish(p.uri("t0"), `"retain":true`, ``)
		p.settle()
		if got := b.retained(p.uri("t0"), ""); len(got) != 1 || len(got[0]) != 4 {
			t.Errorf("retained after publishing without a payload: %v", got)
		}
		s := b.subscribe(p.uri("t1"), `{}`)
		p.settle()
		a.publish(p.uri("t1"), `"retain":true`, fmt.Sprintf(`,[%q]`, strings.Repeat("x", 30<<10)))
		b.expect(`[36,%d,"*",{},["*"]]`, s) // too large to retain, but still delivered
		p.settle()
		// The previous retained event is removed, because it is no longer the latest.
		if got := b.retained(p.uri("t1"), ""); len(got) != 0 {
			t.Errorf("retained after publishing an oversized event: %v", got)
		}
	}, "--limit-retained-events", "2")
}

func TestRET_11_Announced(t *testing.T) {
	here(t, func(p *place) { p.join("A").announced("broker", "event_retention") })
}

// When SUBSCRIBE races with a retained publication, the subscriber gets the event exactly once.
func TestP15_OnceLiveOrRetained(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		b := p.join("B")
		c := p.join("C")
		for i := range 30 {
			topic := p.uri(fmt.Sprint("state", i))
			r := a.nextRequest()
			s := b.nextRequest()
			a.send(`[16,%d,{"acknowledge":true,"retain":true},%q,["x"]]`, r, topic)
			b.send(`[32,%d,{"get_retained":true},%q]`, s, topic)
			a.expect(`[17,%d,"*"]`, r)
			b.expect(`[33,%d,"*"]`, s)
			b.expect(`[36,"*","*",{},["x"]]`)
			p.soon(c, topic, "", 1) // the event has reached the other nodes
			b.quiet()
		}
		topic := p.uri("first")
		s := b.subscribe(topic, `{"get_retained":true}`)
		p.settle()
		a.publish(topic, `"retain":true`, `,["x"]`)
		b.expect(`[36,%d,"*",{},["x"]]`, s)
		b.quiet()
	})
}

// Retained events survive the loss of their owner node, and also reach a node that joins
// afterwards.
func TestRET_04_OwnerNodeDies(t *testing.T) {
	mortal(t, func(p *place) {
		a := p.joinOn("A", 2)
		b := p.joinOn("B", 0)
		for i := range 20 {
			a.publish(p.uri(fmt.Sprint("t", i)), `"retain":true`, fmt.Sprintf(`,[%d]`, i))
		}
		p.soon(b, p.uri("t"), `"match":"prefix"`, 20)
		p.settle()
		p.nodes[2].Close()
		if got := b.retained(p.uri("t"), `"match":"prefix"`); len(got) != 20 {
			t.Errorf("%d retained events are left, want 20", len(got))
		}
		late, err := startNode(append(memberWords("late"), "--join", p.nodes[0].GossipAddr())...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { closeNode(late) })
		if err := late.WaitReady(patience); err != nil {
			t.Fatal(err)
		}
		p.nodes = append(p.nodes, late)
		p.soon(p.joinOn("C", 3), p.uri("t"), `"match":"prefix"`, 20)
	})
}
