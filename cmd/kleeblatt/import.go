//go:build !slim

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"kleeblatt/internal/node/crossbar"
)

var importCommand = &command{
	name:         "import",
	argsSynopsis: "crossbar [--output FILE] [--salted-secrets KIND] FILE",
	summary:      "translate a Crossbar configuration",
	help: `
import reads Crossbar's config.json or config.yaml, or standard input if FILE is -, and prints a commented
configuration that never allows more than the original. It lists everything that it has not translated on standard
error and at the top of the result. The exit status is 0 for a complete import, 3 for a partial one, and 1 or 2 if
there is no result. The result contains the original's secrets, so a file that receives it is made private.
`,
}

func init() { importCommand.run = runImport }

func runImport(ctx context.Context, args []string, io stdio) error {
	flags := importCommand.newFlagSet(io)
	output := flags.String("output", "", "write the result to this new `FILE` instead of standard output")
	salted := addSaltedSecretsFlag(flags)

	args, err := parseFlags(flags, args)
	if err != nil {
		return err
	}
	if len(args) != 2 || args[0] != "crossbar" {
		return usageErrorf("import takes the word crossbar and one FILE")
	}

	result, err := importCrossbar(args[1], *salted, io.stdin)
	if err != nil {
		return err
	}

	if err := writeImportResult(ctx, cmp.Or(*output, "-"), io, result.YAML); err != nil {
		return err
	}
	return reportImport(io, result)
}

func addSaltedSecretsFlag(flags *flag.FlagSet) *string {
	return flags.String("salted-secrets", "", "the `KIND` of the secrets of WAMP-CRA users with a salt: "+
		"key (before Crossbar 25.12) or password; required if the file has such users")
}

// importCrossbar reads and translates a file. salted is the value of --salted-secrets.
func importCrossbar(file, salted string, stdin io.Reader) (*crossbar.Result, error) {
	kind := crossbar.SaltedSecrets(salted)
	if kind != "" && kind != crossbar.SaltedKeys && kind != crossbar.SaltedPasswords {
		return nil, usageErrorf("--salted-secrets must be key or password")
	}

	dir, err := filepath.Abs(filepath.Dir(file))
	if err != nil {
		return nil, err
	}

	original, err := readCrossbarFile(file, stdin)
	if err != nil {
		return nil, err
	}

	result, err := crossbar.Import(original,
		crossbar.Options{File: file, Directory: dir, SaltedSecrets: kind, NewSecret: rand.Text})
	if errors.Is(err, crossbar.ErrSaltedSecret) {
		return nil, usageErrorf("%v. Add --salted-secrets key if your Crossbar is older than 25.12, "+
			"and otherwise --salted-secrets password", err)
	}
	return result, err
}

// readCrossbarFile reads at most one byte more than crossbar.Import accepts.
func readCrossbarFile(name string, stdin io.Reader) ([]byte, error) {
	source := stdin
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		source = f
	}
	return io.ReadAll(io.LimitReader(source, crossbar.MaxFileBytes+1))
}

func writeImportResult(ctx context.Context, name string, std stdio, content []byte) error {
	output, err := resolveOutput(name, std)
	switch {
	case err != nil:
		return err
	case output.kind == outputStdout:
		return writePrivately(std.stdout, std, content)
	case output.kind == outputStream:
		return output.writeStream(ctx, func(w io.Writer) error { return writePrivately(w, std, content) })
	}
	return createPrivateFile(output.path, content)
}

// createPrivateFile writes a file that must not exist yet, because an existing one may have been
// edited, and other users may have it open.
func createPrivateFile(name string, content []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, privateFileMode)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists: remove it, or choose another name", name)
	}
	if err != nil {
		return err
	}

	_, err = f.Write(content)
	err = errors.Join(err, f.Close())
	if err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}

// writePrivately writes to a stream. If the shell has redirected that to a file, it makes the file
// private first.
func writePrivately(w io.Writer, std stdio, content []byte) error {
	if f, ok := unwrapEscaper(w).(*os.File); ok {
		info, err := f.Stat()
		if err == nil && info.Mode().IsRegular() && f.Chmod(privateFileMode) != nil {
			std.printErr("warning: the output file could not be made private: restrict its permissions")
		}
	}

	_, err := w.Write(content)
	return err
}

// reportImport prints the notes, and returns errPartialResult if any of them needs action.
func reportImport(io stdio, result *crossbar.Result) error {
	open := 0
	for _, note := range result.Notes {
		label := "remark"
		if note.NeedsAction {
			label = "to do"
			open++
		}
		io.printErr("%s: %s", label, note)
	}

	if result.Complete() {
		io.printErr("The import is complete.")
		return nil
	}
	io.printErr("The import is partial. Items to do: %d.", open)
	return errPartialResult
}
