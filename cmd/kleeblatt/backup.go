//go:build !slim

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/store/boltstore"
	"kleeblatt/internal/store/durable"
)

var backupCommand = &command{
	name:         "backup",
	argsSynopsis: "[--admin NODE] FILE",
	summary:      "write the durable realms of a running node to a file",
	help: `
FILE gets a consistent copy of all retained events and revocations of the durable realms, and of the histories that
this node holds. An existing FILE is replaced once the new one is complete, but only if it is a backup, and not by an
empty one. If FILE is a symbolic link, that applies to its target.

With more than two nodes, each holds only some of the histories. The command then names the other nodes: back up each.

If FILE is -, the backup goes to standard output, which must not be a terminal. FILE can also be a pipe.
` + nodeSelectionHelp,
}

var restoreCommand = &command{
	name:         "restore",
	argsSynopsis: "[--admin NODE] [--salvage] FILE",
	summary:      "merge a backup into a running cluster",
	help: `
FILE is a backup, or a store that a node has set aside. The node passes its content on to the other nodes. Newer events
and deletions win over those in FILE, so it is safe to repeat the command.

If FILE is -, the command reads standard input to its end, and restores nothing if the backup is truncated.
` + nodeSelectionHelp,
}

func init() {
	backupCommand.run = runBackup
	restoreCommand.run = runRestore
}

// These limit the size of one restore request, so that the request does not block the node's event
// loop.
const (
	restoreBatchBytes   = admin.MaxRestoreBytes / 4
	restoreBatchRecords = 1024
)

// maxStdinBackupBytes limits a backup on standard input or in a pipe, which restore holds in
// memory.
const maxStdinBackupBytes = 1 << 30

// progressPrinter prints a percentage to standard error. It prints at most one line a second, so a
// short command prints none.
type progressPrinter struct {
	stdio         stdio
	lastPrintedAt time.Time
}

func (p *progressPrinter) printProgress(label string, done, total int64) {
	if time.Since(p.lastPrintedAt) >= time.Second && total > 0 {
		p.lastPrintedAt = time.Now()
		p.stdio.printErr("%s: %d%%", label, done*100/total)
	}
}

func runBackup(ctx context.Context, args []string, io stdio) error {
	fs := backupCommand.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, "")

	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}
	if len(args) != 1 {
		return usageErrorf("specify one FILE")
	}

	target := args[0]
	messageOut := io.stdout
	output, err := resolveOutput(target, io)
	if err != nil {
		return fmt.Errorf("cannot write the backup: %w", err)
	}
	if output.kind == outputStdout && isTerminal(io.stdout) {
		return usageErrorf("standard output is a terminal, and a backup is binary: redirect it to a file or a pipe")
	}

	n, err := node.newClient()
	if err != nil {
		return err
	}

	p := &progressPrinter{io, time.Now()}
	body, otherHolders, err := n.downloadBackup(ctx, p)
	if err != nil {
		return err
	}
	cluster, records, err := durable.ParseBackupBody(body)
	if err != nil {
		return err
	}

	reportWritten := func(written int) { p.printProgress("writing", int64(written), int64(len(records))) }
	if output.kind == outputStdout {
		target = "standard output"
		messageOut = io.stderr
	}
	if err := writeBackup(ctx, output, io.stdout, cluster, durable.SortByKey(records), reportWritten); err != nil {
		return fmt.Errorf("cannot write the backup: %w", err)
	}

	if durable.IsEmptyBackup(records) {
		io.printErr("warning: the backup is empty, because the durable realms of this node have no data")
	}
	if otherHolders != "" {
		io.printErr("warning: other nodes hold further histories, so back up each node: also %s",
			escapeNonGraphic(otherHolders))
	}

	_, err = fmt.Fprintf(messageOut, "Wrote %d records to %s.\n", durable.CountDataRecords(records), target)
	return err
}

// writeBackup writes records that are sorted by key.
func writeBackup(
	ctx context.Context,
	output outputFile,
	stdout io.Writer,
	cluster string,
	records []durable.Record,
	progress func(written int),
) error {
	switch output.kind {
	case outputStdout:
		return boltstore.WriteTo(unwrapEscaper(stdout), cluster, records, progress)
	case outputStream:
		return output.writeStream(ctx, func(w io.Writer) error {
			if isTerminal(w) {
				return fmt.Errorf("%s is a terminal, and a backup is binary: choose a file or a pipe", output.path)
			}
			return boltstore.WriteTo(w, cluster, records, progress)
		})
	}

	if err := boltstore.CheckBackupDestination(output.path, records); err != nil {
		return err
	}
	return boltstore.Write(output.path, cluster, records, progress)
}

// downloadBackup fetches a backup from the node. There is no overall timeout: it fails only if the
// data stops arriving for responseTimeout. It also returns the names of the nodes that hold further
// histories.
func (c *adminClient) downloadBackup(ctx context.Context, p *progressPrinter) (_ []byte, otherHolders string, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	stallTimer := time.AfterFunc(responseTimeout, func() { cancel(errors.New("the node has stopped responding")) })
	defer stallTimer.Stop()

	response, err := c.send(ctx, http.MethodPost, "/backup", nil, nil)
	if err != nil {
		return nil, "", err
	}
	defer response.Body.Close()

	var body bytes.Buffer
	for int64(body.Len()) != response.ContentLength {
		stallTimer.Reset(responseTimeout)
		bytesRead, err := body.ReadFrom(io.LimitReader(response.Body, 256<<10))
		if err != nil {
			return nil, "", fmt.Errorf("the backup is incomplete: %w", err)
		}
		if bytesRead == 0 {
			break
		}
		p.printProgress("receiving", int64(body.Len()), response.ContentLength)
	}

	return body.Bytes(), response.Header.Get(admin.OtherHistoryHoldersHeader), nil
}

func runRestore(ctx context.Context, args []string, io stdio) error {
	fs := restoreCommand.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, "")
	salvage := fs.Bool("salvage", false, "restore the intact records of a damaged file, even if they may be outdated")

	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}
	if len(args) != 1 {
		return usageErrorf("specify one FILE")
	}

	source := args[0]
	fromStream := source == "-" || source == "/dev/stdin"
	if f, ok := io.stdin.(*os.File); ok && fromStream && isTerminal(f) {
		return usageErrorf(
			"standard input is a terminal: redirect it from a backup, and use kubectl exec or docker exec without -t",
		)
	}

	n, err := node.newClient()
	if err != nil {
		return err
	}

	var file boltstore.InspectedFile
	if fromStream {
		source = "standard input"
		file, err = readBackupStream(ctx, io.stdin)
	} else {
		file, err = readBackupFile(ctx, source)
	}

	records := append(file.Records, file.UnlinkedRecords...)
	count := durable.CountDataRecords(records)
	switch damaged := errors.Is(err, durable.ErrStorageDamaged); {
	case damaged && durable.IsEmptyBackup(records):
		return fmt.Errorf("%s is not a usable backup: %w, and no intact record is left", source, err)
	case damaged && !*salvage:
		return fmt.Errorf("%s: %w: use --salvage to restore its %d intact records%s",
			source, err, count, salvageWarning(file))
	case damaged:
		io.printErr("warning: %s: %v: restoring its %d intact records%s", source, err, count, salvageWarning(file))
	case err != nil:
		return fmt.Errorf("%s is not a usable backup: %w", source, err)
	}

	total, err := n.uploadRecords(ctx, records, &progressPrinter{io, time.Now()})
	if err != nil {
		return err
	}

	_, err = fmt.Fprint(io.stdout, restoreSummary(total))
	if len(total.Unconfirmed) > 0 {
		io.printErr("warning: these nodes have not confirmed the restored revocations: %s. "+
			"They may accept revoked tokens until they reach this node. Repeat the command to check again",
			escapeNonGraphic(strings.Join(total.Unconfirmed, ", ")))
	}
	if total.Skipped > 0 {
		return fmt.Errorf("skipped %d records whose realm is not durable on this node "+
			"or whose history is not configured, for example in realm %s",
			total.Skipped, escapeNonGraphic(total.SkippedRealm))
	}
	return err
}

// readBackupFile reads and checks a backup in a file or a named pipe.
func readBackupFile(ctx context.Context, path string) (boltstore.InspectedFile, error) {
	if info, err := os.Stat(path); err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		return boltstore.Inspect(path)
	}

	var pipe *os.File
	err := runInterruptibly(ctx, func() (err error) {
		pipe, err = os.Open(path)
		return err
	})
	if err != nil {
		return boltstore.InspectedFile{}, err
	}
	defer pipe.Close()

	return readBackupStream(ctx, pipe)
}

// readBackupStream reads a backup to its end, or until ctx is done, and checks it.
func readBackupStream(ctx context.Context, in io.Reader) (boltstore.InspectedFile, error) {
	var content []byte
	err := runInterruptibly(ctx, func() (err error) {
		content, err = io.ReadAll(io.LimitReader(in, maxStdinBackupBytes+1))
		return err
	})
	switch {
	case err != nil:
		return boltstore.InspectedFile{}, err
	case len(content) == 0:
		err = errors.New("it is empty: redirect it from a backup, and use kubectl exec or docker exec with -i")
	case len(content) > maxStdinBackupBytes:
		err = fmt.Errorf("it has more than %d MiB: save it as a file, and restore that", maxStdinBackupBytes>>20)
	default:
		return boltstore.InspectAt(bytes.NewReader(content), int64(len(content)))
	}
	return boltstore.InspectedFile{}, err
}

func salvageWarning(file boltstore.InspectedFile) string {
	unlinked := durable.CountDataRecords(file.UnlinkedRecords)
	if unlinked == 0 {
		return ""
	}
	return fmt.Sprintf(". Of these, %d may be old versions, which can bring back events that were replaced or cleared",
		unlinked)
}

func restoreSummary(r admin.RestoreResult) string {
	text := fmt.Sprintf("Merged %d records.\n", max(r.Merged-r.Expired-r.Outdated-r.OverLimit, 0))
	if r.Expired > 0 {
		text += fmt.Sprintf("Dropped %d that have expired. If that is unexpected, check the node's clock, "+
			"and retain_for and max_age both now and when the file was written.\n", r.Expired)
	}
	if r.Outdated > 0 {
		text += fmt.Sprintf("Dropped %d that were replaced or cleared later.\n", r.Outdated)
	}
	if r.OverLimit > 0 {
		text += fmt.Sprintf("Dropped %d over a limit. "+
			"To keep them, raise limits.retained_* or the size of the history, and repeat the command.\n", r.OverLimit)
	}
	return text
}

// uploadRecords sends the records in batches and adds up the results.
func (c *adminClient) uploadRecords(
	ctx context.Context,
	records []durable.Record,
	p *progressPrinter,
) (total admin.RestoreResult, err error) {
	done := 0
	count := durable.CountDataRecords(records)

	for next := range durable.SplitBackup(records, restoreBatchRecords, restoreBatchBytes) {
		var part admin.RestoreResult
		response, err := c.requestWithBody(ctx, http.MethodPost, "/restore", nil, durable.EncodeBackupBody("", next))
		if err == nil {
			err = json.Unmarshal(response, &part)
		}
		if err != nil && done > 0 {
			err = fmt.Errorf("%w (after %d of %d records: repeat the command)", err, done, count)
		}
		if err != nil {
			return total, err
		}

		if total.Skipped == 0 {
			total.SkippedRealm = part.SkippedRealm
		}
		total.Merged += part.Merged
		total.Skipped += part.Skipped
		total.Expired += part.Expired
		total.Outdated += part.Outdated
		total.OverLimit += part.OverLimit
		total.Unconfirmed = append(total.Unconfirmed, part.Unconfirmed...)

		done += durable.CountDataRecords(next)
		p.printProgress("restoring", int64(done), int64(count))
	}

	slices.Sort(total.Unconfirmed)
	total.Unconfirmed = slices.Compact(total.Unconfirmed)
	return total, nil
}
