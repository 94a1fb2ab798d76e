package continuity

import (
	"fmt"
	"strings"
)

// Kind is the language of a client.
type Kind string

const (
	Go         Kind = "Go"
	JavaScript Kind = "JavaScript"
	Python     Kind = "Python"
)

// spec configures an application. clients.mjs and clients.py read the same
// fields.
type spec struct {
	Client int      `json:"client"` // its index in the ledger
	URLs   []string `json:"urls"`
	JSON   bool     `json:"json"` // otherwise MessagePack

	// A subscriber.
	Patterns []pattern `json:"patterns,omitempty"`
	Keep     bool      `json:"keep"`

	// A publisher sends event n, from 0 on, to Topics[n % len(Topics)] with the arguments [Client,
	// n]. Without Once it requests an acknowledgement only for even n, so some publications are
	// never acknowledged.
	Topics []string `json:"topics,omitempty"`
	Rate   float64  `json:"rate"` // events per second
	Once   bool     `json:"once"`

	// A caller sends call n to the procedure of client Callees[n % len(Callees)], with the
	// arguments [Client, n]. A callee registers Procedure, which returns n.
	Callees   []int  `json:"callees,omitempty"`
	Procedure string `json:"procedure,omitempty"`
}

// echoProcedure returns the procedure that a callee registers.
func echoProcedure(callee int) string { return fmt.Sprintf("continuity.echo.c%d", callee) }

// pattern is the topic of a subscription, with its match policy.
type pattern struct {
	URI   string `json:"uri"`
	Match string `json:"match"` // exact, prefix or wildcard
}

func (p pattern) String() string { return p.Match + " " + p.URI }

func (p pattern) matches(topic string) bool {
	switch p.Match {
	case "prefix":
		return strings.HasPrefix(topic, p.URI)
	case "wildcard":
		want := strings.Split(p.URI, ".")
		have := strings.Split(topic, ".")
		if len(want) != len(have) {
			return false
		}
		for i := range want {
			if want[i] != "" && want[i] != have[i] {
				return false
			}
		}
		return true
	}
	return topic == p.URI
}

// The types of records, with the fields that they use.
const (
	recordReady     = "ready"     // the client is connected and subscribed
	recordEvent     = "event"     // Subscription, Publisher, N, Session
	recordGap       = "gap"       // Subscription, Reason, Node, Complete
	recordLost      = "lost"      // Text
	recordConnected = "connected" // URL, Complete, Replayed: the first session, or a later one
	recordStatus    = "status"    // Complete, Text: any other status of the client
	recordSent      = "sent"      // N: the application is about to publish
	recordAcked     = "acked"     // N
	recordFailed    = "failed"    // N, Text

	recordInvoked    = "invoked"     // Publisher (the caller), N
	recordResult     = "result"      // Callee, N, Result
	recordCallFailed = "call failed" // Callee, N
)

// record is one observation of an application.
type record struct {
	Millis int64  `json:"ms"` // Unix time
	Client int    `json:"client"`
	Type   string `json:"type"`

	Subscription int    `json:"subscription,omitempty"` // index in spec.Patterns
	Publisher    int    `json:"publisher,omitempty"`
	N            int    `json:"n,omitempty"`
	Session      uint64 `json:"session,omitempty"` // the publisher's, as the event discloses it
	Callee       int    `json:"callee,omitempty"`
	Result       int    `json:"result,omitempty"`
	Reason       string `json:"reason,omitempty"`
	Node         string `json:"node,omitempty"`
	Complete     bool   `json:"complete,omitempty"`
	Replayed     int    `json:"replayed,omitempty"`
	URL          string `json:"url,omitempty"`
	Text         string `json:"text,omitempty"`
}

// String describes a record that is not an event.
func (r record) String() string {
	switch r.Type {
	case recordGap:
		return fmt.Sprintf("gap notice for subscription %d: %s, node %q, complete: %t",
			r.Subscription, r.Reason, r.Node, r.Complete)
	case recordConnected:
		return fmt.Sprintf("connected to n%d, %d events replayed, complete: %t",
			nodeOfURL(r.URL), r.Replayed, r.Complete)
	case recordStatus:
		return fmt.Sprintf("status, complete: %t: %s", r.Complete, r.Text)
	case recordFailed:
		return fmt.Sprintf("publication %d failed: %s", r.N, r.Text)
	}
	return strings.TrimSpace(r.Type + " " + r.Text)
}

// unknownNode is returned for a name or URL that identifies no node.
const unknownNode = -1

// nodeOfName returns the index of the node n3, or n5-2 for a later node at the same address.
func nodeOfName(name string) int {
	node := unknownNode
	fmt.Sscanf(name, "n%d", &node)
	return node
}

// nodeOfURL returns the index of the node behind a gate's URL.
func nodeOfURL(url string) int {
	_, name, _ := strings.Cut(url, "&node=")
	return nodeOfName(name)
}
