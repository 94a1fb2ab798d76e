package clientsuite

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

var errNotAFault = errors.New("not a fault")

// connectionFaults are the statements that act on the open connections of a client.
var connectionFaults = map[any]func(*tunnel){
	"cut":     (*tunnel).closeBothSides,
	"abandon": (*tunnel).closeClientSide,
	"release": (*tunnel).releaseHeldMessages,
	"freeze":  func(t *tunnel) { t.frozen.Store(true) },
}

// injectFault plays the statement "CLIENT[#CONN] FAULT ARGUMENT...". It returns errNotAFault for
// any other statement.
func (p *player) injectFault(ctx context.Context, client *scenarioObject, conn int, st step) error {
	proxy := client.proxy
	fault := st.words[1]
	args := st.words[2:]
	switch fault {
	case "cut", "abandon", "release", "freeze":
		for _, t := range proxy.selectTunnels(conn) {
			connectionFaults[fault](t)
		}
	case "lift":
		proxy.clearRules()
		for _, t := range proxy.selectTunnels(0) {
			t.releaseHeldMessages()
		}
	case "throttle":
		for _, t := range proxy.selectTunnels(conn) {
			t.client.bytesPerSecond.Store(int64(numberAt(args, 0)))
		}
	case "down", "up":
		proxy.setDown(numberAt(args, 0), fault == "down")
	case "flap":
		proxy.setDisconnectAfterBytes(numberAt(args, 0))
	case "hide":
		proxy.hideFeatures(stringsOf(args))
	case "drop", "hold", "cut_after":
		direction := message(args).at(0)
		if direction != directionSends && direction != directionReceives {
			return fmt.Errorf("%s must be followed by sends or receives", fault)
		}
		proxy.addRule(faultRule{
			fault:      fmt.Sprint(fault),
			direction:  fmt.Sprint(direction),
			connNumber: conn,
			matches:    p.messageFilter(args[1:]),
		})
	case "refuse":
		details := map[string]any{}
		last := len(args) - 1
		if last > 2 && args[last-1] == "because" {
			details["x_cause"] = fmt.Sprint(args[last])
			last -= 2
		}
		if last < 2 || args[last-1] != "with" {
			return errors.New(`write "refuse MESSAGE with URI"`)
		}
		proxy.addRule(faultRule{
			fault: "refuse", direction: directionSends, connNumber: conn, matches: p.messageFilter(args[:last-1]),
			refusalURI: fmt.Sprint(args[last]), refusalDetails: details,
		})
	case "inject":
		expanded, err := p.vars.expand(args)
		if err != nil {
			return err
		}
		return injectInto(proxy, conn, expanded.([]any))
	case "announce_drain":
		return p.announceDrain(ctx, client, conn)
	case "announce_minority":
		return proxy.announceMinority(conn, numberAt(args, 0))
	case "split":
		proxy.split()
	case "crash":
		if slices.Contains(p.run.processes, client.process) {
			return errors.New("only a client that has connected with {process: own} can crash")
		}
		client.process.kill()
		<-client.process.aliveCtx.Done()
	default:
		return errNotAFault
	}
	return nil
}

// presetFaults applies the fields of a connect statement that set faults for the first connection.
func presetFaults(proxy *proxy, fields map[string]any) {
	down, _ := fields["down"].([]any)
	for i := range down {
		proxy.setDown(numberAt(down, i), true)
	}
	hidden, _ := fields["hide"].([]any)
	proxy.hideFeatures(stringsOf(hidden))
}

func stringsOf(values []any) (texts []string) {
	for _, v := range values {
		texts = append(texts, fmt.Sprint(v))
	}
	return texts
}

// messageFilter returns a function that matches messages with the current variables. Any goroutine
// may call it.
func (p *player) messageFilter(patterns []any) func(message) bool {
	vars := maps.Clone(p.vars)
	return func(m message) bool {
		_, ok := vars.match(patterns, m)
		return ok
	}
}

// injectInto sends a message to the client on one connection, or on the latest if conn is 0.
func injectInto(proxy *proxy, conn int, m message) error {
	tunnels := proxy.selectTunnels(conn)
	if len(tunnels) == 0 {
		return errors.New("the client has no such connection")
	}
	return tunnels[len(tunnels)-1].inject(m)
}

// announceDrain sends the event of a draining node, as soon as the client has subscribed to it. The
// node keeps running, so the scenario decides how long the old session lasts.
func (p *player) announceDrain(ctx context.Context, client *scenarioObject, conn int) error {
	if conn == 0 {
		conn = len(client.proxy.selectTunnels(0))
	}
	id, err := p.subscriptionID(ctx, client, conn, "kleeblatt.node.on_drain")
	if err != nil {
		return err
	}
	return injectInto(client.proxy, conn, drainEvent(id))
}

func drainEvent(subscriptionID any) message {
	return newMessage("EVENT", subscriptionID, 1, map[string]any{}, []any{"draining", 0})
}

// subscriptionID waits until the client has subscribed to a topic on a connection, or on any if
// conn is 0.
func (p *player) subscriptionID(ctx context.Context, client *scenarioObject, conn int, topic any) (any, error) {
	find := func(direction string, conn int, patterns message) (transcriptEntry, error) {
		q := transcriptQuery{selector: selector{client, direction, conn}, patterns: patterns}
		e, _, err := p.transcript.awaitEntry(ctx, 0, func(e transcriptEntry) bool {
			return q.selects(e) && p.matches(q, e)
		})
		return e, err
	}
	request, err := find(directionSends, conn, newMessage("SUBSCRIBE", "_", "_", topic))
	if err != nil {
		return nil, err
	}
	response, err := find(directionReceives, request.connNumber, newMessage("SUBSCRIBED", request.values[1]))
	return message(response.values).at(2), err
}
