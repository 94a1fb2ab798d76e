package netlab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"kleeblatt/internal/testing/netns"

	"golang.org/x/sys/unix"
)

// insideVariable marks the process that Enter starts in the new namespaces.
const insideVariable = "KLEEBLATT_NETLAB_INSIDE"

// shutdownGrace is how long an interrupted program may take to exit before it is killed.
const shutdownGrace = 20 * time.Second

// Inside reports whether this process was started by [Enter], and so is PID 1
// of the test's namespaces.
func Inside() bool { return os.Getenv(insideVariable) == "1" && os.Getpid() == 1 }

// ErrUnable means that this machine cannot create the namespaces or firewall
// rules.
var ErrUnable = errors.New("cannot create the test network")

// Able returns nil if this machine can run the test, and otherwise the reason
// why it cannot.
func Able() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: network namespaces need root", ErrUnable)
	}
	for tool, from := range map[string]string{"ip": "iproute2", "nft": "nftables"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w: %s is not installed (package %s)", ErrUnable, tool, from)
		}
	}
	return nil
}

// Enter re-executes this program with the same arguments as PID 1 of new
// namespaces, and returns its exit status. When that process exits, the kernel
// kills all other processes in the namespaces and removes the networks. It is
// killed if the calling process dies. Canceling ctx requests a graceful
// shutdown.
func Enter(ctx context.Context, out, stderr io.Writer) (int, error) {
	return EnterWith(ctx, os.Args[1:], out, stderr)
}

// EnterWith is like [Enter], but runs this program with other arguments.
func EnterWith(ctx context.Context, args []string, out, stderr io.Writer) (int, error) {
	if err := Able(); err != nil {
		return 0, err
	}
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	// Pdeathsig fires when the parent thread exits, so this goroutine must keep
	// its thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(ctx, self, args...)
	cmd.Env = append(os.Environ(), insideVariable+"=1")
	cmd.Stdout = out
	cmd.Stderr = stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = shutdownGrace
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	err = cmd.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode(), nil
	}
	if errors.Is(err, syscall.EPERM) {
		return 0,
			fmt.Errorf("%w: namespaces need CAP_SYS_ADMIN, which root may lack in a container: %w", ErrUnable, err)
	}
	return 0, err
}

// Interrupted returns a context that is canceled by Ctrl-C or SIGTERM.
func Interrupted() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
}

// isolateMounts makes all mounts private, and mounts a private directory for
// the names of network namespaces.
func isolateMounts() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("private mounts: %w", err)
	}
	// The host's /proc has different PIDs. A failure is ignored, because it only
	// hides the nodes' resource usage.
	unix.Mount("proc", "/proc", "proc", 0, "")
	if err := os.MkdirAll(netns.Dir, 0o755); err != nil {
		return err
	}
	if err := unix.Mount("none", netns.Dir, "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("tmpfs at %s: %w", netns.Dir, err)
	}
	return nil
}
