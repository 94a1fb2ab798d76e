//go:build !slim && !portable

package main

import (
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// pipeWaitMilliseconds is how long the writer of a pipe may take for its first output. The wait is
// short, because many programs give their children a pipe that stays open and empty.
const pipeWaitMilliseconds = 250

// isFilledPipe reports whether stdin is a pipe with data. It reads none, because the data may be
// meant for the calling script.
func isFilledPipe(stdin io.Reader) bool {
	f, ok := stdin.(*os.File)
	if !ok {
		return false
	}
	if info, err := f.Stat(); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		return false
	}

	pipe := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(pipe, pipeWaitMilliseconds); err != unix.EINTR {
			return pipe[0].Revents&unix.POLLIN != 0
		}
	}
}
