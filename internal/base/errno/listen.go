package errno

import (
	"strings"
	"syscall"
)

// ListenRemedy returns what an operator can do about the failure to listen on an address.
func ListenRemedy(err error) string {
	// memberlist keeps only the text of an error.
	is := func(code syscall.Errno) bool { return Is(err, code) || strings.Contains(err.Error(), code.Error()) }

	switch {
	case is(syscall.EADDRINUSE):
		return "stop the process that uses the address"
	case is(syscall.EADDRNOTAVAIL):
		return "assign the address to this machine"
	case is(syscall.EACCES):
		return "allow this user to bind the address (on Linux, a port below 1024 needs CAP_NET_BIND_SERVICE)"
	}
	return "check the address"
}
