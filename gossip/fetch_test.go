package gossip

import (
	"testing"

	"kleeblatt/crdt"
)

// The owner's link comes up while a third node serves an older replica. The rest is requested
// without a timeout.
func TestOwnerIsAskedWhenAThirdNodeHasSentAllItHas(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "1", "2")
	s.up("b", incarnation(1), 0)
	s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true})

	s.want("the report",
		s.control("b",
			appendSummariesFrame(nil, []setSummary{
				{Head: crdt.Head{Owner: "a", Incarnation: a.Incarnation(), Version: a.Version(), Hash: a.Hash()}},
			})), "→b ask a@1.1 have 0")

	s.up("a", incarnation(1), 3)
	s.want("the response", s.control("b", deltaOf("a", a, 0)), "→a ask a@1.1 have 2")
}
