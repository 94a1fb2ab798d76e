package swim

import (
	"encoding/binary"
	"errors"
)

// tableVersionEventName is the name of the serf user event with which a node announces the current
// version of its table.
const tableVersionEventName = "h"

const announcementFormatVersion = 1

var errMalformedAnnouncement = errors.New("malformed table version announcement")

// appendVersionAnnouncement encodes the announcement that owner's table has reached version: a
// format byte, followed by the length-prefixed name and unsigned varints.
func appendVersionAnnouncement(dst []byte, owner string, incarnation Incarnation, version uint64) []byte {
	dst = append(dst, announcementFormatVersion)
	dst = binary.AppendUvarint(dst, uint64(len(owner)))
	dst = append(dst, owner...)
	dst = binary.AppendUvarint(dst, incarnation.Epoch)
	dst = binary.AppendUvarint(dst, incarnation.Nonce)
	return binary.AppendUvarint(dst, version)
}

func parseVersionAnnouncement(b []byte) (owner string, incarnation Incarnation, version uint64, err error) {
	if len(b) == 0 || b[0] != announcementFormatVersion {
		return "", Incarnation{}, 0, errMalformedAnnouncement
	}

	n, b, ok := readUvarint(b[1:])
	if !ok || n > NameMax || n > uint64(len(b)) {
		return "", Incarnation{}, 0, errMalformedAnnouncement
	}

	owner = string(b[:n])
	b = b[n:]
	if !ValidName(owner) {
		return "", Incarnation{}, 0, errMalformedAnnouncement
	}

	incarnation.Epoch, b, ok = readUvarint(b)
	if !ok {
		return "", Incarnation{}, 0, errMalformedAnnouncement
	}
	incarnation.Nonce, b, ok = readUvarint(b)
	if !ok {
		return "", Incarnation{}, 0, errMalformedAnnouncement
	}
	version, b, ok = readUvarint(b)
	if !ok || len(b) != 0 {
		return "", Incarnation{}, 0, errMalformedAnnouncement
	}
	return owner, incarnation, version, nil
}

func readUvarint(b []byte) (v uint64, rest []byte, ok bool) {
	v, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, false
	}
	return v, b[n:], true
}
