package alarm

import "fmt"

const (
	// failingLoginAddresses is the number of client addresses from which failed logins can raise an
	// alarm.
	failingLoginAddresses = 10
	// failuresPerSuccess is how many of those addresses there must be for each successful login.
	failuresPerSuccess = 9
)

// Logins describes a node's recent logins.
type Logins struct {
	FailedAddresses int    // the client addresses from which a login has failed
	Succeeded       uint64 // the successful logins in the same period
	Cause           string // the most frequent cause, if AreFailing
}

// AreFailing reports whether nearly all logins fail, from many addresses.
func (l Logins) AreFailing() bool {
	return l.FailedAddresses >= failingLoginAddresses && uint64(l.FailedAddresses) >= failuresPerSuccess*l.Succeeded
}

func detectFailingLogins(f, _ *Facts, found func(condition)) {
	if l := f.Logins; l.AreFailing() {
		found(condition{text: fmt.Sprintf(
			"logins from %d addresses have failed, and %d have succeeded. The most frequent cause is %.200q",
			l.FailedAddresses, l.Succeeded, l.Cause)})
	}
}

func detectLockedOutUsers(f, _ *Facts, found func(condition)) {
	for _, authID := range f.LockedOutUsers {
		found(condition{
			subject: authID,
			text:    fmt.Sprintf("the logins of user %.200q keep failing, and that user has no session", authID),
		})
	}
}
