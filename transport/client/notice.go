package client

import (
	"errors"
	"fmt"
	"log"
	"strings"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// Notice reports a status change, such as a lost connection or a gap, to [Options.Notify]. The
// client handles reconnects and retries on its own. Kind determines which fields are set.
type Notice struct {
	Kind NoticeKind
	URL  string // the node's URL
	Name string // the topic or procedure
	Err  error

	// From, Late and Missing are set for Continued.
	From    string   // the previous node's URL, or "" for a gap without a reconnect
	Late    int      // the number of replayed events
	Missing []string // the kept topics that may have lost events; Gaps has the reasons

	Stack string // the handler's stack trace, for Panicked

	Gaps []Gap // the gaps, for Continued and Advisory
	// for Continued: set if the client may still miss events of some node; those events or a gap
	// will follow
	Pending bool
}

// Gap reports that events of kept topics may be missing.
type Gap struct {
	// Reason is one of the following. Later versions may add more.
	//
	//	evicted       the replay buffer no longer has the events
	//	out_of_order  an event was dropped because a later one from its publisher had been delivered
	//	not_resumed   the subscription could not be resumed, for example on a router without x_resume
	//	dropped       an event was too large for the client, or its serializer cannot represent it
	//	no_start      a node may have published before it learned of the subscription
	//	unreachable   a node's events cannot be accounted for; they may still arrive
	//	crashed       a node crashed, and all publications that it acknowledged are accounted for
	Reason   string
	Topics   []string // the affected topics, as passed to Subscribe
	Node     string   // the node on which the events were published, or ""
	Complete bool     // set if only unacknowledged publications can be missing
}

// String returns the topics, the reason and the node.
func (g Gap) String() string { return engine.Gap(g).String() }

// NoticeKind is the type of a [Notice]. The comment on each constant lists the fields that are set.
type NoticeKind uint8

const (
	Connected  NoticeKind = iota + 1 // URL: the client has joined the realm
	Lost                             // URL, Err: the connection was lost, and the client is reconnecting
	Unreached                        // URL, Err: the node is unreachable or rejected the client
	Subscribed                       // URL, Name: the node confirmed a subscription
	Registered                       // URL, Name: the node confirmed a registration
	// URL, Name, Err: the node refused a subscription or registration, or a token renewal failed;
	// the client retries
	Refused
	// URL, Name, Err: the node revoked a subscription or registration, or permanently refused to
	// restore it
	Revoked
	Continued // URL, From, Late, Missing, Gaps, Pending: the client resumed after a reconnect or a gap
	Panicked  // Name, Err, Stack: the handler of this topic or procedure panicked, or the callback with this name
	SignedOut // Err: the client stopped with ErrSignedOut; this is the last notice
	// URL, Gaps: there are gaps without a reconnect, all with Gap.Complete set, for example after
	// another node crashed
	Advisory
	// URL, Name, Err: the client has reconnected as another user, whose authid is in Name. Its
	// queued requests fail with ErrUserChanged, and its rooms and testaments end
	UserChanged
)

var publicNoticeKinds = map[engine.NoticeKind]NoticeKind{
	engine.Connected: Connected, engine.Lost: Lost, engine.Unreached: Unreached, engine.Subscribed: Subscribed,
	engine.Registered: Registered, engine.Refused: Refused, engine.Revoked: Revoked, engine.Continued: Continued,
	engine.SignedOut: SignedOut, engine.Advisory: Advisory, engine.UserChanged: UserChanged,
}

func convertNotice(n engine.Notice) Notice {
	var gaps []Gap
	for _, g := range n.Gaps {
		gaps = append(gaps, Gap(g))
	}
	return Notice{
		Kind: publicNoticeKinds[n.Kind], URL: n.URL, Name: n.Name, Err: toPublicError(n.Err),
		From: n.PreviousURL, Late: n.ReplayedEventCount, Missing: n.TopicsWithGaps, Gaps: gaps,
		Pending: n.ReplayPending,
	}
}

// logNotice logs the notices that mean a loss of events or of service.
func logNotice(n engine.Notice) {
	if n.Kind == engine.Revoked || n.Kind == engine.SignedOut || n.Kind == engine.UserChanged ||
		len(n.TopicsWithGaps) > 0 || n.Err == engine.ErrBlockedBothWays {
		log.Print("client: ", convertNotice(n))
	}
}

// logNoticeAndRejections returns the default for Options.Notify. It is like logNotice, and also
// logs why nodes reject the client, once for each reason. willRetry is false if Dial returns the
// error of the first login instead.
func logNoticeAndRejections(willRetry bool) func(engine.Notice) {
	lastReason := ""
	return func(n engine.Notice) {
		if n.Kind == engine.Connected {
			willRetry = true
			lastReason = ""
		}
		var rejection *engine.AbortError
		if n.Kind == engine.Unreached && willRetry && errors.As(n.Err, &rejection) && rejection.Reason != lastReason {
			lastReason = rejection.Reason
			log.Print("client: ", convertNotice(n))
		}
		logNotice(n)
	}
}

// Complete reports whether n.Missing is empty, that is, whether no kept topic needs to be reloaded.
func (n Notice) Complete() bool { return len(n.Missing) == 0 }

// String returns a human-readable description of the notice.
func (n Notice) String() string {
	switch n.Kind {
	case Connected:
		return "connected to " + n.URL
	case Lost:
		return fmt.Sprintf("lost %s: %v", n.URL, n.Err)
	case Unreached:
		return fmt.Sprintf("cannot reach %v", n.Err)
	case Subscribed:
		return fmt.Sprintf("subscribed to %s at %s", n.Name, n.URL)
	case Registered:
		return fmt.Sprintf("registered %s at %s", n.Name, n.URL)
	case Refused:
		// the node's error text suggests an option that this client has already set
		if errors.Is(n.Err, &Error{URI: wamp.ErrProcedureAlreadyExists}) {
			return fmt.Sprintf("refused %s at %s: another session has registered the procedure, possibly this "+
				"client's previous session; retrying", n.Name, n.URL)
		}
		return fmt.Sprintf("refused %s at %s: %v; retrying", n.Name, n.URL, n.Err)
	case Revoked:
		return fmt.Sprintf("revoked %s at %s: %v", n.Name, n.URL, n.Err)
	case Continued, Advisory:
		text := "at " + n.URL
		if n.From != "" {
			text = fmt.Sprintf("reconnected from %s to %s", n.From, n.URL)
		}
		if !n.Complete() {
			text += "; events may be missing from " + strings.Join(n.Missing, ", ")
		}
		for _, g := range n.Gaps {
			text += "; " + g.String()
		}
		if n.Pending {
			text += "; a node is not accounted for yet"
		}
		return text
	case SignedOut:
		return fmt.Sprintf("the client has stopped: %v", n.Err)
	case UserChanged:
		return fmt.Sprintf("at %s: %v", n.URL, n.Err)
	case Panicked:
		return fmt.Sprintf("the handler of %s panicked: %v\n%s", n.Name, n.Err, n.Stack)
	}
	return "nothing"
}
