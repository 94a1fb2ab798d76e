//go:build !slim

package main

import (
	"context"
	"encoding/json"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

var subCommand = &command{
	name:         "sub",
	argsSynopsis: "[--url URL]… [--realm REALM] [--match exact|prefix|wildcard] [--keep=false] TOPIC",
	summary:      "subscribe to a topic and print each event as a line of JSON",
	help: `
Each line has the form {"topic":…,"args":[…],"kwargs":{…},"publication":…}. When the connection is lost, sub
reports it on standard error, connects to the next URL and subscribes again. It retries indefinitely.

The cluster replays the events that were published in between. After each reconnect, sub reports on standard error
whether events may be missing. It also reports every gap with its reason, even if there was no reconnect. With
--keep=false, those events are lost without a report.
`,
}

func init() { subCommand.run = runSub }

var matchPolicies = map[string]wamp.Match{"exact": wamp.Exact, "prefix": wamp.Prefix, "wildcard": wamp.Wildcard}

type eventJSONLine struct {
	Topic       string          `json:"topic"`
	Args        json.RawMessage `json:"args"`
	Kwargs      json.RawMessage `json:"kwargs"`
	Publication uint64          `json:"publication"`
}

func runSub(ctx context.Context, args []string, io stdio) error {
	fs := subCommand.newFlagSet(io)
	var dial dialFlags
	dial.addLongRunningFlags(fs)
	matchName := fs.String("match", "exact",
		"match policy for TOPIC: exact, prefix or wildcard (an empty component matches anything)")
	fs.BoolVar(&dial.keepSubscriptions, "keep", true, "replay missed events after a reconnect, and report gaps")

	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}
	match, ok := matchPolicies[*matchName]
	switch {
	case !ok:
		return usageErrorf("--match %s is not one of exact, prefix, wildcard", *matchName)
	case len(args) != 1:
		return usageErrorf("specify one TOPIC")
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	return stayConnected(ctx, cancel, dial, io, func(c *client.Client) error {
		options := &client.SubscribeOptions{Match: match, Keep: dial.keepSubscriptions}
		_, err := c.SubscribeWith(ctx, args[0], options, func(e client.Event) {
			if err := printEvent(io, e); err != nil {
				cancel(err)
			}
		})
		return err
	})
}

func printEvent(io stdio, e client.Event) error {
	args, kwargs, err := e.Payload.JSON()
	if err != nil {
		io.printErr("an event on %s cannot be represented in JSON: %v", e.Topic, err)
		return nil
	}
	return printJSONLine(io, eventJSONLine{e.Topic, args, kwargs, e.Publication})
}
