package release

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"
)

// defaultVersion names the files of a release unless --tag is set.
const defaultVersion = "0.15"

// usageError is a mistake in a command's arguments or environment.
type usageError struct{ error }

// runCommand parses the flags, calls run, and returns the exit status.
func runCommand(flags *flag.FlagSet, args []string, usage string, out, stderr io.Writer, run func() error) int {
	flags.SetOutput(stderr)
	flags.Usage = func() {} // a usage error does not print the help text
	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(out, usage)
		flags.SetOutput(out)
		flags.PrintDefaults()
		return 0
	}
	if err != nil { // the flag package has printed it
		return 2
	}

	err = run()
	if err == nil {
		return 0
	}
	fmt.Fprintln(stderr, err)
	if errors.As(err, new(usageError)) {
		return 2
	}
	return 1
}

// timestamp returns the time of all files of a release: SOURCE_DATE_EPOCH if it is set, and
// otherwise the Unix epoch.
func timestamp() (time.Time, error) {
	s := os.Getenv("SOURCE_DATE_EPOCH")
	if s == "" {
		return time.Unix(0, 0), nil
	}

	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return time.Time{}, usageError{fmt.Errorf("SOURCE_DATE_EPOCH must be a number of seconds: %q", s)}
	}
	return time.Unix(n, 0), nil
}
