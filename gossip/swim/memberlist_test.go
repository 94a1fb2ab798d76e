package swim

import (
	"errors"
	"io"
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/tinylib/msgp/msgp"
)

func (p *probe) mustReadList(of *probe) []listedProcess {
	p.t.Helper()
	list, err := p.readMemberList(netip.MustParseAddrPort(of.addr))
	if err != nil {
		p.t.Fatal(err)
	}
	return list
}

func TestReadingAMemberListMergesNothing(t *testing.T) {
	for _, configure := range []func(*Config){nil, withClusterKey("key")} {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			a := start(t, m, "a", addrA, nil, configure)
			b := start(t, m, "b", addrB, nil, configure)

			list := a.mustReadList(b)
			if len(list) != 1 || list[0].name != "b" || list[0].addr.String() != addrB || !list[0].isAlive {
				t.Errorf("unexpected list %+v", list)
			}

			pass(time.Minute)
			if len(a.events(EvMember))+len(b.events(EvMember)) != 0 {
				t.Error("the nodes have joined each other")
			}
		})
	}
}

// An empty list does not show to which cluster a starting node belongs.
func TestNodeWithAnEmptyListIsNotInvited(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		pass(time.Minute)

		starting := m.listen(addrB)
		defer starting.Shutdown()
		go func() {
			conn := <-starting.StreamCh()
			defer conn.Close()

			// The request is an empty list too, so echo it.
			request, _, err := memberlist.RemoveLabelHeaderFromStream(conn)
			if err == nil {
				_, err = io.CopyN(conn, request, 2)
			}
			if err != nil {
				t.Error(err)
			}
		}()

		err := a.checkOccupant(joinTarget{addr: netip.MustParseAddrPort(addrB)})
		if !errors.Is(err, errEmptyMemberList) {
			t.Errorf("got the error %v, want %v", err, errEmptyMemberList)
		}
	})
}

func FuzzParseMemberList(f *testing.F) {
	meta := msgp.AppendMapStrStr([]byte{255}, tags{origin: 1}.encode())
	seed, _ := msgp.AppendIntf([]byte{messageTypePushPull}, map[string]any{"Nodes": 1})
	seed, _ = msgp.AppendIntf(seed, map[string]any{"Name": "a", "Addr": "\n\x00\x00\x01", "Meta": string(meta)})
	f.Add(seed)

	f.Fuzz(func(t *testing.T, b []byte) {
		for _, p := range parseMemberList(b) {
			if !ValidName(p.name) || !p.addr.IsValid() {
				t.Errorf("invalid entry %+v", p)
			}
		}
	})
}
