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
			if len(list) != 1 {
				t.Fatalf("the member list of a single node is %+v, want one entry", list)
			}
			if list[0].name != "b" {
				t.Errorf("the listed member is named %q, want b", list[0].name)
			}
			if list[0].addr.String() != addrB {
				t.Errorf("the listed member has the address %v, want %v", list[0].addr, addrB)
			}
			if !list[0].isAlive {
				t.Error("the running member is listed as dead")
			}

			pass(time.Minute)
			a.expectNoEvents(EvMember, "reading a member list")
			b.expectNoEvents(EvMember, "serving a member list")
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
				t.Errorf("echoing the request for the member list failed: %v", err)
			}
		}()

		err := a.checkOccupant(joinTarget{addr: netip.MustParseAddrPort(addrB)})
		if !errors.Is(err, errEmptyMemberList) {
			t.Errorf("checking a node with an empty list returned %v, want %v", err, errEmptyMemberList)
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
			if !ValidName(p.name) {
				t.Errorf("the parser accepted the invalid name in %+v", p)
			}
			if !p.addr.IsValid() {
				t.Errorf("the parser accepted the invalid address in %+v", p)
			}
		}
	})
}
