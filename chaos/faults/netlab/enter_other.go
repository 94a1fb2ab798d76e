//go:build !linux

package netlab

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"time"
)

// ErrUnable means that this machine cannot create the namespaces or firewall
// rules.
var ErrUnable = errors.New("cannot create the test network")

// Inside always returns false on this platform.
func Inside() bool { return false }

// Able returns [ErrUnable], because the test needs Linux.
func Able() error { return errors.Join(ErrUnable, errors.New("network namespaces require Linux")) }

// Enter returns the error of [Able].
func Enter(context.Context, io.Writer, io.Writer) (int, error) { return 0, Able() }

// EnterWith returns the error of [Able].
func EnterWith(context.Context, []string, io.Writer, io.Writer) (int, error) { return 0, Able() }

// Interrupted returns a context that is canceled by Ctrl-C.
func Interrupted() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), os.Interrupt)
}

// Network is available only on Linux.
type Network struct{}

// NewNetwork returns the error of [Able].
func NewNetwork(int) (*Network, error) { return nil, Able() }

// NewDelayNetwork returns the error of [Able].
func NewDelayNetwork(int) (*Network, error) { return nil, Able() }

// Delay does nothing.
func (*Network) Delay(int, time.Duration) {}

// Far returns "".
func (*Network) Far(int) string { return "" }

// Host returns "".
func (*Network) Host(int) string { return "" }

// Start returns the error of [Able].
func (*Network) Start(int, *exec.Cmd) error { return Able() }

// Cut returns the error of [Able].
func (*Network) Cut(...[]int) error { return Able() }

// Separate returns the error of [Able].
func (*Network) Separate(_, _ []int, _ string) error { return Able() }

// Lose returns the error of [Able].
func (*Network) Lose(_, _ []int) error { return Able() }

// Mend returns the error of [Able].
func (*Network) Mend() error { return Able() }

// AddAddress returns the error of [Able].
func (*Network) AddAddress(int) (string, error) { return "", Able() }

// BridgeAddress returns "".
func (*Network) BridgeAddress() string { return "" }

// Command returns the command as it is.
func (*Network) Command(_ int, command ...string) []string { return command }

// Dial returns the error of [Able].
func (*Network) Dial(context.Context, int, string) (net.Conn, error) { return nil, Able() }

// Plug returns the error of [Able].
func (*Network) Plug(int) error { return Able() }

// Unplug returns the error of [Able].
func (*Network) Unplug(int) error { return Able() }

// Narrow returns the error of [Able].
func (*Network) Narrow(int, int) error { return Able() }
