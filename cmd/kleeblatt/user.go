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

	"golang.org/x/term"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
)

var userCommand = &command{
	name:    "user",
	args:    "[--role ROLE] [--authmethod METHOD] NAME",
	summary: "generate a user entry for the configuration file",
	help: `
user prints one entry for each authentication method. Copy one of them to the users list. The command prompts for
the password on a terminal, and otherwise reads it from standard input. It prints the cryptosign private key to
standard error; give that key only to the client.
`,
}

func init() { userCommand.run = runUser }

// aboutMethods says what the entry of each method is good for.
var aboutMethods = map[string]string{
	auth.MethodScramShort: "the stored keys cannot be used to log in",
	auth.MethodCryptosign: "the client uses a private key instead of a password",
	auth.MethodCRA:        "for older clients; the key is enough to log in, so keep the file secret",
	auth.MethodTicket:     "the client sends the plain password, so use TLS and keep the file secret",
}

func runUser(ctx context.Context, words []string, io stdio) error {
	fs := userCommand.flags(io)
	role := fs.String("role", "user", "`ROLE` of the user")
	method := fs.String("authmethod", "", "generate only the entry for this `METHOD`: "+strings.Join(config.NewUserMethods, ", "))
	words, err := parse(fs, words)
	switch {
	case err != nil:
		return err
	case len(words) != 1 || strings.TrimSpace(words[0]) == "":
		return usagef("user takes one NAME")
	case *method != "" && !slices.Contains(config.NewUserMethods, *method):
		return usagef("--authmethod %s is not one of %s", *method, strings.Join(config.NewUserMethods, ", "))
	}
	name, methods := words[0], config.NewUserMethods
	if *method != "" {
		methods = []string{*method}
	}
	var password auth.Secret
	if *method != auth.MethodCryptosign {
		if password, err = readPassword(ctx, name, io); err != nil {
			return err
		}
	}
	for _, m := range methods {
		entry, private, err := config.NewUser(name, *role, m, password)
		if err != nil {
			return err
		}
		fmt.Fprintf(io.out, "  # %s: %s\n%s", m, aboutMethods[m], entry)
		if private != "" {
			io.say("cryptosign private key of %s (give it only to the client): %s", name, private)
		}
	}
	return nil
}

// passwordMax bounds a password, in bytes.
const passwordMax = 1024

// readPassword reads one line: from a terminal twice and without an echo, else from standard input.
func readPassword(ctx context.Context, name string, io stdio) (auth.Secret, error) {
	var password string
	var err error
	if f, ok := io.in.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		var again string
		if password, err = askHidden(ctx, f, io, "password for "+name+": "); err == nil {
			again, err = askHidden(ctx, f, io, "repeat the password: ")
		}
		if err == nil && again != password {
			err = errors.New("the passwords do not match")
		}
	} else {
		password, err = readLine(io.in)
	}
	switch {
	case err != nil:
		return "", err
	case password == "":
		return "", errors.New("the password is empty: pass it on standard input, or run the command in a terminal")
	case len(password) > passwordMax || strings.ContainsAny(password, "\r\n"):
		return "", fmt.Errorf("the password must be one line of at most %d bytes", passwordMax)
	}
	return auth.Secret(password), nil
}

func readLine(in io.Reader) (string, error) {
	b, err := io.ReadAll(io.LimitReader(in, passwordMax+3)) // with the end of its line
	return strings.TrimRight(string(b), "\r\n"), err
}

// askHidden reads a line from a terminal that does not show it. The terminal is as before when ctx ends, too.
func askHidden(ctx context.Context, f *os.File, io stdio, question string) (string, error) {
	terminal := int(f.Fd())
	before, err := term.GetState(terminal)
	if err != nil {
		return "", err
	}
	type answer struct {
		text []byte
		err  error
	}
	answers := make(chan answer, 1)
	fmt.Fprint(io.err, question)
	go func() {
		text, err := term.ReadPassword(terminal)
		answers <- answer{text, err}
	}()
	select {
	case a := <-answers:
		io.say("")
		return string(a.text), a.err
	case <-ctx.Done():
		io.say("")
		term.Restore(terminal, before)
		return "", context.Cause(ctx)
	}
}
