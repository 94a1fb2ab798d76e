package wire

import (
	"encoding/binary"

	"kleeblatt/internal/wamp"

	"github.com/tinylib/msgp/msgp"
)

// A retained publication's version travels as a further item of Filter.ExcludeAuthRole. The item
// names no role, so it suits every filter:
//
//	0x00 | Version, 8 bytes | OriginalID, 8 bytes, unless it is 0
//
// Stored frames omit it.

// FlagVersioned in a publication means that the frame includes the fields Version and OriginalID.
// It shares its bit with a flag of calls.
const FlagVersioned = FlagPassthru

const (
	shortVersionItemBytes = 1 + 8
	longVersionItemBytes  = 1 + 8 + 8
)

// SetVersion gives a retained publication its version.
func (f *Frame) SetVersion(version uint64) {
	f.Flags |= FlagVersioned
	f.Version = version
	f.OriginalID = 0
}

// KnownVersion returns the version of a publication, or 0 if it has none.
func (f *Frame) KnownVersion() uint64 {
	if f.Flags&FlagVersioned == 0 {
		return 0
	}
	return f.Version
}

// encodesVersion reports whether a publication has a version, and its list of roles has space for
// it.
func (f *Frame) encodesVersion() bool {
	isFull := f.Filter.Has != 0 && len(f.Filter.ExcludeAuthRole) >= maxFilterItems
	return f.Flags&FlagVersioned != 0 && !isFull
}

// appendRolesAndVersion encodes Filter.ExcludeAuthRole.
func appendRolesAndVersion(dst []byte, roles [][]byte, f *Frame) []byte {
	if !f.encodesVersion() {
		return appendTexts(dst, roles)
	}

	dst = msgp.AppendArrayHeader(dst, uint32(len(roles)+1))
	for _, role := range roles {
		dst = appendText(dst, role)
	}

	var item [longVersionItemBytes]byte
	binary.BigEndian.PutUint64(item[1:], f.Version)
	if f.OriginalID == 0 {
		return appendText(dst, item[:shortVersionItemBytes])
	}
	binary.BigEndian.PutUint64(item[shortVersionItemBytes:], f.OriginalID)
	return appendText(dst, item[:])
}

// readRolesAndVersion decodes the output of appendRolesAndVersion. An older node that encodes a
// frame again keeps FlagVersioned, but may drop or move the item. The publication then has no
// version.
func (r *Reader) readRolesAndVersion(f *Frame) {
	hasFlag := f.Flags&FlagVersioned != 0
	f.Flags &^= FlagVersioned

	roles := f.Filter.ExcludeAuthRole[:0]
	for n := r.ReadArrayLength(maxFilterItems); n > 0 && !r.HasFailed; n-- {
		item := r.ReadText()
		isLast := n == 1
		if !hasFlag || !isLast || !f.readVersionItem(item) {
			roles = append(roles, item)
		}
	}
	f.Filter.ExcludeAuthRole = roles
}

// readVersionItem reports whether an item is a version, and then stores it in f.
func (f *Frame) readVersionItem(item []byte) bool {
	if (len(item) != shortVersionItemBytes && len(item) != longVersionItemBytes) || item[0] != 0 {
		return false
	}

	f.SetVersion(binary.BigEndian.Uint64(item[1:]))
	if len(item) == longVersionItemBytes {
		f.OriginalID = min(binary.BigEndian.Uint64(item[shortVersionItemBytes:]), wamp.MaxID)
	}
	return true
}
