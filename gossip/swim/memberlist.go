package swim

import (
	"bytes"
	"errors"
	"net/netip"

	"github.com/hashicorp/memberlist"
	"github.com/tinylib/msgp/msgp"
)

// maxMemberListBytes limits a list that this package reads. A member takes less than 1 KiB. With a
// larger list, a reused address is not detected, and only the checks for name conflicts apply.
const maxMemberListBytes = 1 << 20

var errEmptyMemberList = errors.New("its member list is still empty")

// listedProcess is an entry of another node's member list.
type listedProcess struct {
	name    string
	tags    tags
	addr    netip.AddrPort
	isAlive bool // also true for a suspected member
	hasLeft bool
}

// parseNode converts a record of memberlist. It returns false if the record does not describe a
// kleeblatt node.
func parseNode(node *memberlist.Node) (listedProcess, bool) {
	t, err := parseTags(decodeTags(node.Meta))
	p := listedProcess{
		name:    node.Name,
		tags:    t,
		addr:    addrPort(node.Addr, node.Port),
		isAlive: node.State == memberlist.StateAlive || node.State == memberlist.StateSuspect,
		hasLeft: node.State == memberlist.StateLeft,
	}
	return p, err == nil && ValidName(p.name) && p.addr.IsValid() && len(node.Meta) <= memberlist.MetaMaxSize
}

// readMemberList returns the member list of the node at addr. It offers an empty list in exchange,
// so neither node changes. The result is empty if the response is not a list, as from a node with
// another key.
func (s *Swim) readMemberList(addr netip.AddrPort) ([]listedProcess, error) {
	request := msgp.AppendMapHeader([]byte{messageTypePushPull}, 0)
	response, err := s.requestOverTCP(addr, request, streamTimeout, maxMemberListBytes)
	list := parseMemberList(response)

	// memberlist accepts connections just before it adds the local node to its list.
	if err == nil && len(list) == 0 && bytes.HasPrefix(response, []byte{messageTypePushPull}) {
		return nil, errEmptyMemberList
	}
	return list, err
}

// parseMemberList returns the valid entries in memberlist's message of an exchange, or nil if it is
// malformed:
//
//	type octet | header map | a map for each node | serf's state
func parseMemberList(b []byte) (list []listedProcess) {
	if len(b) == 0 || b[0] != messageTypePushPull {
		return nil
	}

	header, b, err := splitMap(b[1:])
	if err != nil {
		return nil
	}

	// A field that is missing or has another type reads as zero.
	count, _, _ := msgp.ReadIntBytes(header["Nodes"])
	for range count {
		var fields map[string][]byte
		fields, b, err = splitMap(b)
		if err != nil {
			return nil
		}

		state, _, _ := msgp.ReadIntBytes(fields["State"])
		node := memberlist.Node{State: memberlist.NodeStateType(state)}
		node.Name, _, _ = msgp.ReadStringBytes(fields["Name"])
		node.Port, _, _ = msgp.ReadUint16Bytes(fields["Port"])
		node.Addr, _, _ = msgp.ReadStringZC(fields["Addr"]) // memberlist encodes bytes as strings
		node.Meta, _, _ = msgp.ReadStringZC(fields["Meta"])
		if p, ok := parseNode(&node); ok {
			list = append(list, p)
		}
	}
	return list
}

// splitMap returns the encoded values of the MessagePack map at the start of b, and the rest of b.
func splitMap(b []byte) (fields map[string][]byte, rest []byte, err error) {
	count, rest, err := msgp.ReadMapHeaderBytes(b)
	if err != nil {
		return nil, nil, err
	}

	fields = map[string][]byte{}
	for range count {
		key, value, err := msgp.ReadStringBytes(rest)
		if err != nil {
			return nil, nil, err
		}
		rest, err = msgp.Skip(value)
		if err != nil {
			return nil, nil, err
		}
		fields[key] = value[:len(value)-len(rest)]
	}
	return fields, rest, nil
}
