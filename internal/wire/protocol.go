package wire

// Protocol is the newest version of the protocol between nodes that frames are written in. It counts as
// transport/link does, which agrees on one version with each neighbour. doc.go ("Versions") says how a kind
// of frame or a field comes to be.
const Protocol = 4

// Release 0.1 speaks version 1. Release 0.2 speaks version 2, which has the same frames. Later kinds and flags
// belong to version 3, which release 0.3 speaks. Version 4 has the same frames, and further requests.
const (
	kindsOf1 = Accept
	flagsOf1 = FlagVoid<<1 - 1
)

// needs is the version that a neighbour has to speak so that it can read a frame: the frame's first byte.
func needs(kind Kind, flags uint16) uint8 {
	if kind > kindsOf1 || flags > flagsOf1 {
		return 3
	}
	return 1
}

// knownBy are the flags that a version knows.
func knownBy(version uint8) uint16 {
	if version < 3 {
		return flagsOf1
	}
	return 1<<16 - 1
}

// Older appends b, a frame that needs a later version, as a neighbour of this version reads it: without the
// fields that came later. It returns nil for a frame of a kind that came later.
func Older(dst, b []byte, version uint8) []byte {
	var f Frame
	if f.Parse(b) != nil || needs(f.Kind, 0) > version {
		return nil
	}
	f.Flags &= knownBy(version)
	return AppendFrame(dst, &f)
}
