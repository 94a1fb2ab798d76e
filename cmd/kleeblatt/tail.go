//go:build !slim

package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/base/printable"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/session/tail"
)

const (
	// tailSilence is how long the tail command waits for its node, which sends an event every
	// second.
	tailSilence    = 5 * time.Second
	tailRetryDelay = time.Second
)

var tailCommand = &command{
	name:         "tail",
	argsSynopsis: "[--admin NODE] [--realm REALM] [--user AUTHID] [--payloads] [-o text|json] [PREFIX]",
	summary:      "print the logins, refusals, publications and calls of the cluster",
	help: `
tail prints a line for each login, refused handshake or request, authorizer's decision, recheck, subscribe, unsubscribe,
registration, publication and call on all nodes, until you press Ctrl-C. The columns are time, node, kind, realm, user, URI
and outcome. PREFIX selects topics and procedures.

tail skips lines rather than slow the traffic. It reports that, and names the nodes that it cannot see.
` + nodeSelectionHelp,
}

func init() { tailCommand.run = runTail }

func runTail(ctx context.Context, args []string, io stdio) error {
	fs := tailCommand.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, "")
	var asJSON jsonFlag
	asJSON.addFlag(fs)
	realm := fs.String("realm", "", "show only `REALM`")
	user := fs.String("user", "", "show only the user `AUTHID`, and the events that it is sent")
	payloads := fs.Bool("payloads", false, "show arguments and results; needs full access")

	args, err := parseFlags(fs, args)
	switch {
	case err != nil:
		return err
	case len(args) > 1:
		return usageErrorf("unexpected argument %s: tail takes one prefix", args[1])
	case len(args) == 1 && strings.HasSuffix(args[0], "*"):
		return usageErrorf("* is not a wildcard: use the prefix %q", strings.TrimRight(args[0], "*"))
	}

	client, err := node.newClient()
	if err != nil {
		return err
	}
	query := url.Values{"realm": {*realm}, "user": {*user}, "prefix": args, "payloads": {strconv.FormatBool(*payloads)}}
	printer := &tailPrinter{output: io.stdout, asJSON: bool(asJSON), widths: [...]int{2, 11, 6, 8, 16}}
	return followTail(ctx, client, query, printer)
}

// followTail prints lines until the context ends. Once it has been connected, it reconnects after a
// failure.
func followTail(ctx context.Context, client *adminClient, query url.Values, p *tailPrinter) error {
	var lastFailure string
	for wasConnected := false; ; {
		err := readTail(ctx, client, query, func(lines []admin.TailLine) error {
			wasConnected = true
			lastFailure = ""
			return p.print(lines)
		})
		switch {
		case ctx.Err() != nil:
			return nil
		case !wasConnected, errors.As(err, new(accessError)):
			return err
		case err.Error() != lastFailure:
			lastFailure = err.Error()
			notice := tail.Line{Kind: tail.NoticeMissing, Text: "cannot see any node, reconnecting: " + lastFailure}
			if err := p.print([]admin.TailLine{{Time: time.Now(), Line: notice}}); err != nil {
				return err
			}
		}

		select {
		case <-ctx.Done():
		case <-time.After(tailRetryDelay):
		}
	}
}

// readTail passes the events of one request for /tail to onLines, and returns why they have ended.
func readTail(ctx context.Context, client *adminClient, query url.Values, onLines func([]admin.TailLine) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	watchdog := time.AfterFunc(tailSilence, func() { cancel(noResponseError(tailSilence)) })
	defer watchdog.Stop()

	response, err := client.send(ctx, http.MethodGet, "/tail", query, nil)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer response.Body.Close()

	for events := bufio.NewReader(response.Body); ; watchdog.Reset(tailSilence) {
		field, err := events.ReadBytes('\n')
		if err != nil {
			return cmp.Or(context.Cause(ctx), errors.New("the node has closed the connection"))
		}

		watchdog.Stop() // the output may block
		if data, ok := bytes.CutPrefix(field, []byte("data: ")); ok {
			var lines []admin.TailLine
			if err := json.Unmarshal(data, &lines); err != nil {
				return err
			}
			if err := onLines(lines); err != nil {
				return err
			}
		}
	}
}

// tailPrinter prints lines in columns, each of which grows with its values up to widestTailColumn.
type tailPrinter struct {
	output io.Writer
	asJSON bool
	widths [5]int
}

const widestTailColumn = 28

func (p *tailPrinter) print(lines []admin.TailLine) error {
	var text bytes.Buffer
	for i := range lines {
		if !p.asJSON {
			p.format(&text, &lines[i])
		} else if err := json.NewEncoder(&text).Encode(&lines[i]); err != nil {
			return err
		}
	}
	_, err := text.WriteTo(p.output)
	return err
}

func (p *tailPrinter) format(text *bytes.Buffer, l *admin.TailLine) {
	text.WriteString(l.Time.Local().Format("15:04:05.000"))
	for i, cell := range [...]string{l.Node, l.Kind, l.Realm, admin.UserAndProgram(l.AuthID, l.Agent), l.URI} {
		cell = printable.Word(cell)
		p.widths[i] = max(p.widths[i], min(len(cell), widestTailColumn))
		fmt.Fprintf(text, "  %-*s", p.widths[i], cmp.Or(cell, "-"))
	}

	outcome := "  " + l.Text
	if l.Payload != "" {
		outcome += "  " + l.Payload
	}
	if l.Result != "" {
		outcome += " -> " + l.Result
	}

	text.Write(printable.AppendEscaped(nil, outcome, "")) // a line break would let a client forge a line
	text.WriteByte('\n')
}
