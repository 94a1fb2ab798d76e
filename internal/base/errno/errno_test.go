package errno

import (
	"io/fs"
	"syscall"
	"testing"
)

func TestMatches(t *testing.T) {
	const windowsDiskFull = syscall.Errno(112) // EHOSTDOWN on Linux
	full := []syscall.Errno{syscall.EDQUOT, syscall.ENOSPC}
	for _, c := range []struct {
		goos string
		err  error
		want bool
	}{
		{"linux", syscall.ENOSPC, true},
		{"linux", windowsDiskFull, false},
		{"windows", windowsDiskFull, true},
		{"windows", syscall.ENOSPC, true},
		{"windows", syscall.Errno(10054), false},
		{"windows", nil, false},
	} {
		if got := matches(c.goos, &fs.PathError{Op: "write", Err: c.err}, full); got != c.want {
			t.Errorf("%s: %#v is a full disk: got %t, want %t", c.goos, c.err, got, c.want)
		}
	}
}
