package errno

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

func TestListenRemedy(t *testing.T) {
	for code, want := range map[syscall.Errno]string{
		syscall.EADDRINUSE:    "stop the process",
		syscall.EADDRNOTAVAIL: "this machine",
		syscall.EACCES:        "CAP_NET_BIND_SERVICE",
		syscall.ENOENT:        "check the address",
	} {
		for _, err := range []error{fmt.Errorf("bind: %w", code), fmt.Errorf("bind: %v", code)} {
			if got := ListenRemedy(err); !strings.Contains(got, want) {
				t.Errorf("the remedy for %q is %q, want one with %q", err, got, want)
			}
		}
	}
}
