package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

// The details of the peers have a file of their own, because releases before 0.5 reject a peers file that has anything
// but addresses.
const (
	membersFile         = "members"
	membersHeader       = "kleeblatt members 1\n"
	maxMembersFileBytes = 1 << 20
)

// MemberDetails returns the data last saved with SaveMemberDetails, or nil. An error is not fatal to the node.
func (d *Dir) MemberDetails() ([]byte, error) {
	if d.path == "" {
		return nil, nil
	}
	path := filepath.Join(d.path, membersFile)
	b, err := readFile(path, maxMembersFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	details, hasHeader := bytes.CutPrefix(b, []byte(membersHeader))
	if err == nil && !hasHeader {
		err = errUnknownFileFormat
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return bytes.TrimSuffix(details, []byte("\n")), nil
}

// SaveMemberDetails stores the value for swim.Config.Details. It may run concurrently with NextEpoch.
func (d *Dir) SaveMemberDetails(details []byte) error {
	if d.path == "" {
		return nil
	}
	if err := replaceFile(d.path, membersFile, membersHeader+string(details)+"\n"); err != nil {
		return describeFault(d.path, "written", err)
	}
	return nil
}
