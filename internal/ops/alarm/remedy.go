package alarm

import (
	"slices"
	"strings"
)

// remedy returns the rule's advice for this kind of cluster.
func (r *rule) remedy(f *Facts) string {
	if f.IsDisposable && r.disposableRemedy != "" {
		return r.disposableRemedy
	}

	peers := 0
	for _, n := range f.Nodes {
		if n.State != Left && n.State != Forgotten {
			peers++
		}
	}
	if peers < 2 { // forget_after needs two nodes that survive
		return strings.TrimSuffix(r.remedyText, forgetAfterHint)
	}
	return r.remedyText
}

// withNodeName completes the command in a remedy if the alarm's subject is a node.
func (f *Facts) withNodeName(remedy, subject string) string {
	isPeer := slices.ContainsFunc(f.Nodes, func(n Node) bool { return n.Name == subject })
	if !isPeer && !slices.Contains(f.ReleasedNodes, subject) {
		return remedy
	}
	return strings.ReplaceAll(remedy, "kleeblatt forget NODE", "kleeblatt forget "+subject)
}

const raiseAdvice = "Find the client with: kleeblatt sessions. If its usage is legitimate, raise "

// limitRemedy returns the advice for a limit that has no configuration key, and "" for the others.
func limitRemedy(limit string) string {
	if strings.HasPrefix(limit, "limits.") {
		return ""
	}

	const fixed = "This limit is fixed. "
	switch limit {
	case "delayed events":
		return raiseAdvice + "limits.outbox_total, from which the memory for these events is derived, or add nodes"
	case "cleared histories":
		return raiseAdvice + "limits.history_bytes, from which this limit is derived"
	case "longpoll_transports", "longpoll_forwarding":
		return "Spread the HTTP clients over more nodes, give the node more memory if it has little, " +
			"or raise limits.longpoll_transports if you have lowered it"
	case "http_memory", "bridge_logins", "event_streams":
		return "This limit has no setting. Spread the HTTP clients over more nodes, " +
			"or give the node more memory if it has little"
	case "event in a history":
		return "The log names the topic. Publish smaller events, because their maximum size is fixed. " +
			"If the history's option bytes is smaller than the event, increase that"
	case "pending authentication requests":
		return "This limit has no setting. Make the authenticators and authorizers respond faster, or add nodes"
	case "retained event size":
		return fixed + "Retain a smaller event, such as a reference to the data"
	case "the pause for a slow caller":
		return fixed + "Make the caller read its progressive results faster, or use a stream"
	case "publications waiting for disks":
		return fixed + "Check for absent nodes and slow disks, or send fewer publications at a time"
	case "changes during a table transfer":
		return fixed + "Check the bandwidth between the nodes, or subscribe and register less often"
	case "revocations per realm", "revocations of all realms":
		return fixed + "Revoke users instead of single tokens, or let the revocations expire sooner"
	}
	return fixed + "Find the client with: kleeblatt sessions. Reduce its usage, or spread the load over more " +
		"sessions and nodes"
}
