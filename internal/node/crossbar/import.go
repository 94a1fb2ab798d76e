package crossbar

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/node/config"
)

// MaxFileBytes limits the size of a Crossbar configuration. It exceeds the limit of a node's own
// file, because Crossbar's format is more verbose.
const MaxFileBytes = 4 << 20

// maxOutputBytes is the size of the largest configuration file that a node reads.
const maxOutputBytes = 1 << 20

// SaltedSecrets specifies the meaning of the secret of a WAMP-CRA user with a salt.
type SaltedSecrets string

const (
	SaltedKeys      SaltedSecrets = "key"      // the derived key, as before Crossbar 25.12
	SaltedPasswords SaltedSecrets = "password" // the password
)

// ErrSaltedSecret is the cause of the error for a file with a salted secret, if
// Options.SaltedSecrets is not set.
var ErrSaltedSecret = errors.New("the file does not show whether this salted secret is a derived key or a password")

// Options holds the facts that a Crossbar configuration does not contain.
type Options struct {
	File          string // the name of the file in messages
	Directory     string // the absolute path against which Crossbar resolves relative paths
	SaltedSecrets SaltedSecrets
	NewSecret     func() string // returns a random secret for the login of a component
}

// Note describes a difference between the original and the result.
type Note struct {
	Path string // the location in the original, such as workers[0].components[1]
	Line int
	Text string
	// NeedsAction is true if the result lacks something that the original has, and false for a
	// remark.
	NeedsAction bool
}

// String returns the note as one line without control characters.
func (n Note) String() string {
	return escapeNonPrinting(fmt.Sprintf("%s (line %d): %s", cmp.Or(n.Path, "the file"), n.Line, n.Text))
}

// Result is a translated configuration.
type Result struct {
	YAML  []byte // the commented configuration, which contains secrets
	Notes []Note // the notes that need action and then the remarks, each in the order of the original

	Listeners    []Listener
	Cert, Key    string        // the files for the listeners with TLS
	PingInterval time.Duration // 0 for the default
}

// Complete reports whether no note needs action.
func (r *Result) Complete() bool { return len(r.Notes) == 0 || !r.Notes[0].NeedsAction }

// translator holds the parts of the result while Import reads the original.
type translator struct {
	valueReader
	options Options

	realms        []*realm
	listeners     []*listener
	serviceLogins []serviceLogin // the logins that are generated for components and HTTP clients
	settings      nodeSettings
	// loginCount is the number of logins that have been read, which maxLogins limits.
	loginCount int
	// the number of realms, roles and services that have been read, which maxRealmsRolesAndServices
	// limits
	realmRoleServiceCount int
}

// maxRealmsRolesAndServices limits the total number of realms, roles and WAMP services, because the
// translator searches them linearly.
const maxRealmsRolesAndServices = 4096

// countRealmRoleOrService counts a realm, role or service.
func (t *translator) countRealmRoleOrService(v *configValue) {
	t.realmRoleServiceCount++
	if t.realmRoleServiceCount > maxRealmsRolesAndServices {
		t.fail(v, "there are more than %d realms, roles and transports: import the workers separately",
			maxRealmsRolesAndServices)
	}
}

// Import translates the content of a Crossbar configuration file.
func Import(data []byte, options Options) (*Result, error) {
	if len(data) > MaxFileBytes {
		return nil, fmt.Errorf("%s is larger than %d MiB", options.File, MaxFileBytes>>20)
	}

	t := &translator{valueReader: valueReader{file: options.File, seenNotes: map[Note]bool{}}, options: options}
	root, err := t.parse(data)
	if err != nil {
		return nil, err
	}

	t.readNodeConfig(root)
	if t.err != nil {
		return nil, t.err
	}

	t.reserveAuthProcedures()
	t.assignAddresses()
	access := t.combineLogins(root)
	slices.SortStableFunc(t.notes, compareNotes)

	result := &Result{YAML: t.render(access, secret.formatYAML), Notes: t.notes}
	t.describeListeners(result, access)
	if len(result.YAML) > maxOutputBytes {
		return nil, fmt.Errorf(
			"%s: the result would be larger than the %d MiB that a node reads: move the users to an authenticator",
			options.File, maxOutputBytes>>20)
	}

	// The variables that hold secrets need not be set during the import, so the check uses a
	// placeholder for them.
	withoutVariables := t.render(access, func(s secret) string { return quote(cmp.Or(s.literal, "placeholder")) })
	if _, err := config.ParseEmbedded(withoutVariables, "the result", nil); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", options.File, errInvalidResult, err)
	}
	return result, nil
}

var errInvalidResult = errors.New("kleeblatt cannot express this configuration")

func compareNotes(a, b Note) int {
	switch {
	case a.NeedsAction == b.NeedsAction:
		return cmp.Compare(a.Line, b.Line)
	case a.NeedsAction:
		return -1
	}
	return 1
}

// checkServeFlags returns the first reason why a node would reject these flags of kleeblatt serve,
// or nil.
func checkServeFlags(flags ...string) error {
	_, err := config.ParseEmbedded(nil, "", append(flags, "--insecure"))
	var problems config.Problems
	if errors.As(err, &problems) {
		return errors.New(problems[0].Text)
	}
	return err
}

// isOnOffKeyword reports whether a node reads a word as "on" or "off" where it expects the name of
// a role or procedure.
func isOnOffKeyword(word string) bool {
	c, err := config.ParseEmbedded(nil, "", []string{"--anonymous=" + word})
	return err != nil || c.Anonymous != word
}
