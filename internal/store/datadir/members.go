package datadir

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

// The details of the peers have a file of their own, because releases before 0.5 reject a peers
// file that has anything but addresses.
const (
	membersFile         = "members"
	membersHeader       = "kleeblatt members 1\n"
	maxMembersFileBytes = 1 << 20
)

// The roll file has the process records of package roll, in Base64.
const (
	rollFile   = "roll"
	rollHeader = "kleeblatt roll 1\n"
)

// MemberDetails returns the data last saved with SaveMemberDetails, or nil. An error is not fatal
// to the node.
func (d *Dir) MemberDetails() ([]byte, error) { return d.readBody(membersFile, membersHeader) }

// SaveMemberDetails stores the value for swim.Config.Details. It may run concurrently with
// NextEpoch.
func (d *Dir) SaveMemberDetails(details []byte) error {
	return d.saveBody(membersFile, membersHeader, string(details))
}

// Roll returns the data last saved with SaveRoll, or nil. An error is not fatal to the node.
func (d *Dir) Roll() ([]byte, error) {
	body, err := d.readBody(rollFile, rollHeader)
	if err != nil {
		return nil, err
	}

	roll, err := base64.StdEncoding.AppendDecode(nil, body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(d.path, rollFile), errUnknownFileFormat)
	}
	return roll, nil
}

// SaveRoll stores the list of the cluster's nodes. It may run concurrently with the other methods.
func (d *Dir) SaveRoll(roll []byte) error {
	return d.saveBody(rollFile, rollHeader, base64.StdEncoding.EncodeToString(roll))
}

// readBody returns what follows the header of a file, or nil if the file does not exist.
func (d *Dir) readBody(file, header string) ([]byte, error) {
	return d.readBodyUpTo(file, header, maxMembersFileBytes)
}

func (d *Dir) readBodyUpTo(file, header string, limit int64) ([]byte, error) {
	if d.path == "" {
		return nil, nil
	}

	path := filepath.Join(d.path, file)
	b, err := readFile(path, limit)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	body, hasHeader := bytes.CutPrefix(b, []byte(header))
	if err == nil && !hasHeader {
		err = errUnknownFileFormat
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return bytes.TrimSuffix(body, []byte("\n")), nil
}

func (d *Dir) saveBody(file, header, body string) error {
	if d.path == "" {
		return nil
	}
	if err := replaceFile(d.path, file, header+body+"\n"); err != nil {
		return describeFault(d.path, "written", err)
	}
	return nil
}
