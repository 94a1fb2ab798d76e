package client

import (
	"errors"
	"fmt"
	"log"
	"runtime/debug"
	"strings"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// Notice is something that has happened to a client, which goes on by itself. Its String says it in words.
type Notice struct {
	Kind NoticeKind
	URL  string // of the node
	Name string // topic or procedure
	Err  error

	// Of Continued.
	From    string   // the URL of the previous node; "" if the notice reports a gap without a reconnect
	Late    int      // events of kept topics that were replayed
	Missing []string // kept topics of which events may be missing; Gaps has the reasons

	Stack string // of Panicked: where the handler was

	Gaps    []Gap // of Continued and Advisory
	Pending bool  // of Continued: some node is not accounted for yet, so its events or a gap follow later
}

// Gap reports that events of kept topics may be missing.
type Gap struct {
	// Reason is one of these, or one that a later version adds:
	//
	//	evicted       the replay buffer no longer has the events
	//	out_of_order  an event was dropped because a later one of its publisher had been delivered
	//	not_resumed   the subscription could not be resumed, for example at a router without x_resume
	//	dropped       the node discarded events because the client read too slowly
	//	no_start      a node was unreachable when the subscription began
	//	unreachable   a node's events cannot be accounted for; they may still arrive
	//	crashed       a node has crashed, and all publications that it acknowledged are accounted for
	Reason   string
	Topics   []string // as they were subscribed
	Node     string   // the node at which the events were published, or ""
	Complete bool     // only unacknowledged publications can be missing
}

// String returns the topics, the reason and the node.
func (g Gap) String() string { return engine.Gap(g).String() }

// NoticeKind says what a Notice is about, and which fields it has.
type NoticeKind uint8

const (
	Connected  NoticeKind = iota + 1 // URL
	Lost                             // URL, Err: the client looks for another node
	Unreached                        // URL, Err: this node does not answer or lets the client not in
	Subscribed                       // URL, Name
	Registered                       // URL, Name
	Refused                          // URL, Name, Err: the node has refused it; the client retries with backoff
	Revoked                          // URL, Name, Err: the node has ended it, or refused it for good after a reconnect
	Continued                        // URL, From, Late, Missing, Gaps, Pending: the client has reconnected, or continues after a gap
	Panicked                         // Name, Err, Stack: a handler of this topic or procedure has panicked
	SignedOut                        // Err: the Token function has ended the client; no notice follows
	Advisory                         // URL, Gaps: gaps without a reconnect that are all Complete, as when another node has crashed
)

var kinds = map[engine.NoticeKind]NoticeKind{
	engine.Connected: Connected, engine.Lost: Lost, engine.Unreached: Unreached, engine.Subscribed: Subscribed,
	engine.Registered: Registered, engine.Refused: Refused, engine.Revoked: Revoked, engine.Continued: Continued,
	engine.SignedOut: SignedOut, engine.Advisory: Advisory,
}

func notice(n engine.Notice) Notice {
	var gaps []Gap
	for _, g := range n.Gaps {
		gaps = append(gaps, Gap(g))
	}
	return Notice{
		Kind: kinds[n.Kind], URL: n.URL, Name: n.Name, Err: translate(n.Err),
		From: n.From, Late: n.Late, Missing: n.Missing, Gaps: gaps, Pending: n.Pending,
	}
}

// logNotice replaces a missing Options.Notify. It logs the notices after which the application no longer gets what it asked for.
func logNotice(n engine.Notice) {
	if n.Kind == engine.Revoked || n.Kind == engine.SignedOut || len(n.Missing) > 0 {
		log.Print("client: ", notice(n))
	}
}

// survive is deferred around a handler, so that its panic ends one call or one event and not the program. It tells the
// program, and makes the panic's text the handler's error where it has one.
func (c *Client) survive(name string, result *error) {
	value := recover()
	if value == nil {
		return
	}
	n := Notice{Kind: Panicked, Name: name, Err: fmt.Errorf("%v", value), Stack: string(debug.Stack())}
	if result != nil {
		*result = n.Err
	}
	if c.notify == nil { // nobody would ever learn of it otherwise
		log.Print("client: ", n)
		return
	}
	c.engine.InOrder(func() { c.notify(n) })
}

// Complete reports whether the notice names no topic of which events may be missing.
func (n Notice) Complete() bool { return len(n.Missing) == 0 }

func (n Notice) String() string {
	switch n.Kind {
	case Connected:
		return "connected to " + n.URL
	case Lost:
		return fmt.Sprintf("lost %s: %v", n.URL, n.Err)
	case Unreached:
		return fmt.Sprintf("cannot reach %v", n.Err)
	case Subscribed:
		return fmt.Sprintf("subscribed %s at %s", n.Name, n.URL)
	case Registered:
		return fmt.Sprintf("registered %s at %s", n.Name, n.URL)
	case Refused:
		if errors.Is(n.Err, &Error{URI: wamp.ErrProcedureAlreadyExists}) { // the node's words are about an option that the client has set by itself
			return fmt.Sprintf("refused %s at %s: another session has the procedure, perhaps this client's own at the node before; trying again", n.Name, n.URL)
		}
		return fmt.Sprintf("refused %s at %s: %v; trying again", n.Name, n.URL, n.Err)
	case Revoked:
		return fmt.Sprintf("ended %s at %s: %v", n.Name, n.URL, n.Err)
	case Continued, Advisory:
		text := "at " + n.URL
		if n.From != "" {
			text = fmt.Sprintf("went on from %s to %s", n.From, n.URL)
		}
		if !n.Complete() {
			text += "; events may be missing of " + strings.Join(n.Missing, ", ")
		}
		for _, g := range n.Gaps {
			text += "; " + g.String()
		}
		if n.Pending {
			text += "; a node is not accounted for yet"
		}
		return text
	case SignedOut:
		return fmt.Sprintf("the client has ended: %v", n.Err)
	case Panicked:
		return fmt.Sprintf("the handler of %s has panicked: %v\n%s", n.Name, n.Err, n.Stack)
	}
	return "nothing"
}
