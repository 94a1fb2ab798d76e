package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"kleeblatt/chaos/faults/netlab"
)

const exitStatusUsage = 2

// exitError ends a command with a status other than the 1 of ordinary errors, or without a message.
type exitError struct {
	status int
	cause  error // nil: there is nothing to print
}

func (e exitError) Error() string { return fmt.Sprintf("exit status %d: %v", e.status, e.cause) }

// errReported ends a command whose output has already described the failure.
var errReported = exitError{status: 1}

func usageError(format string, args ...any) error {
	return exitError{exitStatusUsage, fmt.Errorf(format, args...)}
}

// exitWith passes on the results of [netlab.Enter]: an error, or the status of the process in the
// namespaces.
func exitWith(status int, err error) error {
	if err != nil {
		return err
	}
	return exitError{status: status}
}

// command prints the error of f, and converts it to an exit status.
func command(f func(args []string, out, stderr io.Writer) error) func([]string, io.Writer, io.Writer) int {
	return func(args []string, out, stderr io.Writer) int {
		err := f(args, out, stderr)
		if err == nil {
			return 0
		}
		exit := exitError{1, err}
		errors.As(err, &exit)
		if exit.cause != nil {
			fmt.Fprintln(stderr, exit.cause)
		}
		return exit.status
	}
}

// interruptible is command for a function whose context ends with Ctrl-C or SIGTERM.
func interruptible(
	f func(ctx context.Context, args []string, out, stderr io.Writer) error,
) func([]string, io.Writer, io.Writer) int {
	return command(func(args []string, out, stderr io.Writer) error {
		ctx, stop := netlab.Interrupted()
		defer stop()
		return f(ctx, args, out, stderr)
	})
}
