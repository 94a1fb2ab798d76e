//go:build !slim

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/textfile"
	"kleeblatt/internal/node/config"
)

var userCommand = &command{
	name:         "user",
	argsSynopsis: "[--role ROLE] [--authmethod METHOD [--salt SALT]] NAME",
	summary:      "generate a user entry for the configuration file",
	help: `
user prints one entry for each authentication method. Copy one of them to the users list. The command prompts for
the password on a terminal, and otherwise reads it from standard input. It prints the cryptosign private key to
standard error; give that key only to the client.
`,
}

func init() { userCommand.run = runUser }

// authMethodComments maps each authentication method to the YAML comment that the user command
// prints above the generated entry.
var authMethodComments = map[string]string{
	auth.MethodScramShort: "the stored keys cannot be used to log in",
	auth.MethodCryptosign: "the client uses a private key instead of a password",
	auth.MethodCRA:        "for older clients; the key is enough to log in, so keep the file secret",
	auth.MethodTicket:     "the client sends the plain password, so use TLS and keep the file secret",
}

func runUser(ctx context.Context, args []string, io stdio) error {
	fs := userCommand.newFlagSet(io)
	role := fs.String("role", "user", "`ROLE` of the user")
	method := fs.String("authmethod", "",
		"generate only the entry for this `METHOD`: "+strings.Join(config.NewUserMethods, ", "))
	salt := fs.String("salt", "", "`SALT` of the user's current entry, which a second password must share")

	args, err := parseFlags(fs, args)
	switch {
	case err != nil:
		return err
	case len(args) != 1 || strings.TrimSpace(args[0]) == "":
		return usageErrorf("user takes one NAME")
	case *method != "" && !slices.Contains(config.NewUserMethods, *method):
		return usageErrorf("--authmethod %s is not one of %s", *method, strings.Join(config.NewUserMethods, ", "))
	case *salt != "" && *method != auth.MethodScramShort && *method != auth.MethodCRA:
		return usageErrorf("--salt requires --authmethod scram or --authmethod wampcra")
	}

	name := args[0]
	methods := config.NewUserMethods
	if *method != "" {
		methods = []string{*method}
	}

	var password auth.Secret
	if *method != auth.MethodCryptosign {
		password, err = readPassword(ctx, name, io)
		if err != nil {
			return err
		}
	}

	for _, m := range methods {
		entry, private, err := config.GenerateUserEntry(name, *role, m, *salt, password)
		if err != nil {
			return err
		}
		fmt.Fprintf(io.stdout, "  # %s: %s\n%s", m, authMethodComments[m], entry)
		if private != "" {
			io.printErr("cryptosign private key of %s (give it only to the client): %s", name, private)
		}
	}
	return nil
}

// maxPasswordBytes is the maximum length of a password in bytes.
const maxPasswordBytes = 1024

// readPassword prompts for a password twice on a terminal, without echo. Otherwise it reads one
// line from standard input.
func readPassword(ctx context.Context, name string, io stdio) (auth.Secret, error) {
	var password string
	var err error
	if f, ok := io.stdin.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		var again string
		password, err = promptHidden(ctx, f, io, "password for "+name+": ")
		if err == nil {
			again, err = promptHidden(ctx, f, io, "repeat the password: ")
		}
		if err == nil && again != password {
			err = errors.New("the passwords do not match")
		}
	} else {
		password, err = readLine(io.stdin)
	}

	switch {
	case err != nil:
		return "", err
	case password == "":
		return "", errors.New("the password is empty: pass it on standard input, or run the command in a terminal")
	case len(password) > maxPasswordBytes || strings.ContainsAny(password, "\r\n"):
		return "", fmt.Errorf("the password must be one line of at most %d bytes", maxPasswordBytes)
	}
	return auth.Secret(password), nil
}

func readLine(in io.Reader) (string, error) {
	// The limit holds a password in UTF-16, and reveals one that is too long.
	b, err := io.ReadAll(io.LimitReader(in, 4*maxPasswordBytes))
	if err != nil {
		return "", err
	}

	text, err := textfile.Decode(b)
	if err == nil && !utf8.Valid(text) {
		err = errNotUTF8
	}
	if err != nil {
		return "", fmt.Errorf("the password %w", err)
	}
	return strings.TrimRight(string(text), "\n"), nil
}

// promptHidden reads a line from a terminal without echo. It restores the terminal even if ctx is
// canceled.
func promptHidden(ctx context.Context, f *os.File, io stdio, prompt string) (string, error) {
	terminalFD := int(f.Fd())
	savedTermState, err := term.GetState(terminalFD)
	if err != nil {
		return "", err
	}

	type result struct {
		text []byte
		err  error
	}
	results := make(chan result, 1)
	fmt.Fprint(io.stderr, prompt)
	go func() {
		text, err := term.ReadPassword(terminalFD)
		results <- result{text, err}
	}()

	select {
	case a := <-results:
		io.printErr("")
		return string(a.text), a.err
	case <-ctx.Done():
		io.printErr("")
		term.Restore(terminalFD, savedTermState)
		return "", context.Cause(ctx)
	}
}
