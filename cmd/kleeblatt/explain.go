//go:build !slim

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/url"
	"strings"
	"text/tabwriter"

	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/wamp"
)

var explainCommand = &command{
	name:         "explain",
	argsSynopsis: "[--url URL… | --admin NODE] [--realm REALM] [--user NAME | --session ID] [-o text|json] URI",
	summary:      "show how a URI is routed, or why it does not work for a client",
	help: `
explain shows how a node would route the URI: the matching subscriptions, the sessions that hold them on each node,
the candidate callees in order of preference, what each role may do with the URI in this realm, and the
state of the other nodes. It does not publish to the URI or call it.

By default, explain logs in as a client. With --admin or --token-file, it uses the admin API instead, and also
shows the topic's member count, history size and retained event.

With --user or --session, it checks the whole cluster and reports why that client does not receive the topic's
events or cannot call the procedure: not connected, not subscribed, denied, filtered, slow, partitioned or no
callee. Without --realm, each session is checked in its own realm. This form always uses the admin API.
` + nodeSelectionHelp,
}

func init() { explainCommand.run = runExplain }

// explainResult is the result of kleeblatt.cluster.explain.
type explainResult struct {
	URI         string `json:"uri"`
	Realm       string `json:"realm"`
	Node        string `json:"node"`
	Publication []struct {
		Subscription uint64        `json:"subscription"`
		Match        string        `json:"match"`
		Topic        string        `json:"topic"`
		Sessions     []routeTarget `json:"sessions"`
		Total        int           `json:"sessions_total"`
		Nodes        []routeTarget `json:"nodes"`
	} `json:"publication"`
	Call *struct {
		Registration uint64        `json:"registration"`
		Match        string        `json:"match"`
		Procedure    string        `json:"procedure"`
		Invoke       string        `json:"invoke"`
		Callees      []routeTarget `json:"callees"`
		Why          string        `json:"why"`
	} `json:"call"`
	Nodes []routeTarget   `json:"nodes"`
	Roles []explainedRole `json:"roles"`

	// the topic's members, history and retained event; set only via the admin API
	Topic *admin.TopicDetail `json:"topic"`
}

// explainedRole lists a role's permissions for the URI.
type explainedRole struct {
	Role       string   `json:"role"`
	Scope      string   `json:"scope"`
	Allow      []string `json:"allow"`
	PerUser    []string `json:"per_user"`
	Authorizer []string `json:"authorizer"`
}

func (r *explainedRole) formatPermissions() string {
	var parts []string
	if len(r.Allow) > 0 {
		parts = append(parts, "may "+strings.Join(r.Allow, ", "))
	}
	if len(r.PerUser) > 0 {
		parts = append(parts, "depending on the user, may "+strings.Join(r.PerUser, ", "))
	}
	if len(r.Authorizer) > 0 {
		parts = append(parts, "its authorizer decides on "+strings.Join(r.Authorizer, ", "))
	}
	return cmp.Or(strings.Join(parts, "; "), "may do nothing")
}

// routeTarget describes a destination of a publication or call: a session, a node, or a session on
// a node.
type routeTarget struct {
	Session  uint64 `json:"session"`
	AuthID   string `json:"authid"`
	AuthRole string `json:"authrole"`
	Node     string `json:"node"`
	State    string `json:"state"`
	Link     string `json:"link"`
	Why      string `json:"why"`

	Abandoned int  `json:"abandoned"`
	Skipped   bool `json:"skipped"`

	// the subscribers that a node has reported; nil if it has not responded
	Sessions []routeTarget `json:"sessions"`
	Total    int           `json:"sessions_total"`
}

func runExplain(ctx context.Context, args []string, io stdio) error {
	fs := explainCommand.newFlagSet(io)
	var dial dialFlags
	dial.addFlags(fs)
	var asJSON jsonFlag
	asJSON.addFlag(fs)
	user := fs.String("user", "", "check the sessions of the user with this `NAME` (authid)")
	session := fs.String("session", "", "check the session with this `ID`")
	var node adminAPIFlags
	node.addFlagsWithoutCA(fs, "")

	args, err := parseFlags(fs, args)
	switch {
	case err != nil:
		return err
	case len(args) != 1:
		return usageErrorf("specify one URI")
	}

	flagIsSet := map[string]bool{}
	fs.Visit(func(f *flag.Flag) { flagIsSet[f.Name] = true })
	node.caFile = dial.caFile
	node.proxy = dial.proxy
	useAdminAPI := flagIsSet["admin"] || flagIsSet["token-file"]
	switch forClient := flagIsSet["user"] || flagIsSet["session"]; {
	case forClient && (*user == "") == (*session == ""):
		return usageErrorf("specify either --user NAME or --session ID")
	case forClient && (flagIsSet["url"] || flagIsSet["authid"]):
		return usageErrorf(
			"--user and --session use the admin API: replace --url and --authid with --admin and --token-file",
		)
	case forClient:
		query := url.Values{"uri": {args[0]}, "user": {*user}, "session": {*session}}
		if flagIsSet["realm"] {
			query.Set("realm", dial.realm)
		}
		return explainClientAccess(ctx, io, node, query, bool(asJSON))
	case useAdminAPI && (flagIsSet["url"] || flagIsSet["authid"]):
		return usageErrorf("--admin and --token-file use the admin API, which needs no --url or --authid")
	case useAdminAPI:
		return explainViaAdminAPI(ctx, io, node, dial.realm, args[0], bool(asJSON))
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	const orAdmin = "%w (with --admin NODE, explain uses the admin API and needs no login)"
	c, err := dialWithTimeout(ctx, dial)
	if err != nil {
		return fmt.Errorf(orAdmin, err)
	}
	defer c.Close()

	r, err := c.Call(ctx, "kleeblatt.cluster.explain", client.Args(args[0]), nil)
	if client.HasURI(err, wamp.ErrNotAuthorized) {
		return fmt.Errorf(orAdmin, err)
	}
	if err != nil {
		return err
	}

	if asJSON {
		args, _, err := r.Payload.Split()
		if err == nil && len(args) > 0 {
			_, err = fmt.Fprintf(io.stdout, "%s\n", args[0])
		}
		return err
	}

	var e explainResult
	if err := r.Payload.Decode(&e); err != nil {
		return err
	}
	return printExplanation(io.stdout, &e)
}

func printExplanation(out io.Writer, e *explainResult) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%s in %s, as routed by %s\n", e.URI, e.Realm, e.Node)

	fmt.Fprint(w, "\na publication goes to\n")
	if len(e.Publication) == 0 {
		fmt.Fprint(w, "  no subscriber: no subscription matches\n")
	}
	for i := range e.Publication {
		s := &e.Publication[i]
		fmt.Fprintf(w, "  %s %s, subscription %d\n", s.Match, quotePattern(s.Topic), s.Subscription)
		printSubscribers(w, e.Node, s.Sessions, s.Total)
		for _, n := range s.Nodes {
			printSubscribers(w, n.Node, n.Sessions, n.Total)
			if n.Sessions == nil {
				fmt.Fprintf(w, "    %s\tits subscribers, %s\n", n.Node, n.describeReachability())
			}
		}
	}

	fmt.Fprint(w, "\na call goes to\n")
	switch c := e.Call; {
	case c == nil:
		fmt.Fprint(w, "  no callee: no registration matches\n")
	case len(c.Callees) == 0:
		fmt.Fprintf(w, "  the node itself: %s\n", c.Why)
	default:
		fmt.Fprintf(w, "  %s %s, registration %d, invoke %s\n",
			c.Match, quotePattern(c.Procedure), c.Registration, c.Invoke)
		for i := range c.Callees {
			x := &c.Callees[i]
			fmt.Fprintf(w, "    %s\t%s\t%s\t%s%s\n", x.Node, x.describeSession(), x.Why, x.describeReachability(),
				describeCalleeState(x.Abandoned, x.Skipped))
		}
	}

	if e.Topic != nil {
		printTopic(w, e.Topic)
	}

	if len(e.Roles) > 0 {
		fmt.Fprint(w, "\nroles\n")
	}
	for _, r := range e.Roles {
		fmt.Fprintf(w, "  %s\t%s role\t%s\n",
			escapeNonGraphic(r.Role), escapeNonGraphic(r.Scope), escapeNonGraphic(r.formatPermissions()))
	}

	if len(e.Nodes) > 0 {
		fmt.Fprint(w, "\nother nodes\n")
	}
	for _, n := range e.Nodes {
		fmt.Fprintf(w, "  %s\t%s\n", n.Node, n.describeReachability())
	}

	return w.Flush()
}

func printSubscribers(w io.Writer, node string, sessions []routeTarget, total int) {
	for i := range sessions {
		fmt.Fprintf(w, "    %s\t%s\n", node, sessions[i].describeSession())
	}
	if more := total - len(sessions); more > 0 {
		fmt.Fprintf(w, "    %s\tand %d more sessions\n", node, more)
	}
}

func (t *routeTarget) describeSession() string {
	if t.AuthID == "" {
		return fmt.Sprintf("session %d", t.Session)
	}
	return fmt.Sprintf("session %d (%s, %s)", t.Session, escapeNonGraphic(t.AuthID), escapeNonGraphic(t.AuthRole))
}

func (t *routeTarget) describeReachability() string {
	switch {
	case t.State == "self":
		return "this node"
	case t.State == "hidden", t.State == "gone", t.State == "purged", t.State == "left":
		return t.State + ": not routed to"
	case t.Link == "", t.Link == "none":
		return t.State
	}
	return t.State + " over " + t.Link
}

// quotePattern puts a pattern in quotes, because it may be empty or end in a dot.
func quotePattern(pattern string) string {
	b, _ := json.Marshal(pattern)
	return string(b)
}
