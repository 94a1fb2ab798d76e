//go:build !slim

package main

import (
	"context"
	"time"

	"kleeblatt/internal/client"
)

// connectTimeout is how long commands that perform a single operation, such as pub, try to connect to a node.
const connectTimeout = 10 * time.Second

var pubCommand = &command{
	name:         "pub",
	argsSynopsis: "[--url URL]… [--realm REALM] [--ack] TOPIC [JSON…] [key=JSON…]",
	summary:      "publish one event",
	help: payloadArgsHelp + `
With --ack, pub waits for the router's acknowledgement and prints {"publication":…}. The acknowledgement means
that the router has forwarded the event, not that a subscriber has received it.
`,
}

func init() { pubCommand.run = runPub }

type publicationJSONLine struct {
	Publication uint64 `json:"publication"`
	NotRecorded string `json:"not_recorded,omitempty"` // the reason why a history has skipped the event
}

func runPub(ctx context.Context, args []string, io stdio) error {
	fs := pubCommand.newFlagSet(io)
	var dial dialFlags
	dial.addFlags(fs)
	ack := fs.Bool("ack", false, "wait for the acknowledgement and print the publication ID")
	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}
	if len(args) == 0 {
		return usageErrorf("specify the TOPIC to publish to")
	}
	payload, err := parsePayload(args[1:])
	if err != nil {
		return err
	}
	c, err := dialWithTimeout(ctx, dial)
	if err != nil {
		return err
	}
	// Close waits for the router's GOODBYE, so the router has handled the earlier PUBLISH before pub exits
	defer c.Close()
	published, err := c.PublishWithDetails(ctx, args[0], payload, &client.PublishOptions{Acknowledge: *ack})
	if err != nil || !*ack {
		return err
	}
	return printJSONLine(io, publicationJSONLine{published.ID, published.NotRecorded})
}
