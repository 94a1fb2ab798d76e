package errno

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
)

// windowsCodes lists the Windows error codes that correspond to a POSIX error.
var windowsCodes = map[syscall.Errno][]syscall.Errno{
	syscall.ENOSPC:        {39, 112},          // ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL
	syscall.EDQUOT:        {1295},             // ERROR_DISK_QUOTA_EXCEEDED
	syscall.EFBIG:         {223},              // ERROR_FILE_TOO_LARGE
	syscall.EROFS:         {19},               // ERROR_WRITE_PROTECT
	syscall.EPIPE:         {109, 10058},       // ERROR_BROKEN_PIPE, WSAESHUTDOWN
	syscall.ECONNRESET:    {64, 10053, 10054}, // ERROR_NETNAME_DELETED, WSAECONNABORTED, WSAECONNRESET
	syscall.EACCES:        {5, 10013},         // ERROR_ACCESS_DENIED, WSAEACCES
	syscall.EADDRINUSE:    {10048},            // WSAEADDRINUSE
	syscall.EADDRNOTAVAIL: {10049},            // WSAEADDRNOTAVAIL
	syscall.ECONNREFUSED:  {1225, 10061},      // ERROR_CONNECTION_REFUSED, WSAECONNREFUSED
}

// Is reports whether err is or wraps one of the POSIX errors, or its counterpart on Windows.
func Is(err error, targets ...syscall.Errno) bool { return matches(runtime.GOOS, err, targets) }

func matches(goos string, err error, targets []syscall.Errno) bool {
	is := func(code syscall.Errno) bool { return errors.Is(err, code) }
	return slices.ContainsFunc(targets, func(target syscall.Errno) bool {
		return is(target) || (goos == "windows" && slices.ContainsFunc(windowsCodes[target], is))
	})
}
