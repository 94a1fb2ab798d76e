package baseline

import (
	"errors"
	"net"
	"strconv"
	"strings"
)

// place describes a node's Raft endpoint. Nodes exchange it through gossip.
type place struct {
	addr       string // host:port
	epoch      uint64 // identifies the node's incarnation
	bootstraps bool   // the node bootstraps the cluster (node 0)
}

var errPlace = errors.New("invalid Raft endpoint tag")

// tag encodes p for membership gossip as host:port/epoch, followed by /0 for
// node 0.
func (p place) tag() string {
	s := p.addr + "/" + strconv.FormatUint(p.epoch, 36)
	if p.bootstraps {
		s += "/0"
	}
	return s
}

func parsePlace(tag string) (p place, err error) {
	words := strings.Split(tag, "/")
	if len(words) < 2 || len(words) > 3 || (len(words) == 3 && words[2] != "0") {
		return place{}, errPlace
	}
	p.addr = words[0]
	p.bootstraps = len(words) == 3
	if _, _, err := net.SplitHostPort(p.addr); err != nil {
		return place{}, errPlace
	}
	p.epoch, err = strconv.ParseUint(words[1], 36, 64)
	if err != nil {
		return place{}, errPlace
	}
	return p, nil
}
