package wire

// LatestProtocolVersion is the latest version of the node-to-node protocol. It uses the same
// numbering as transport/link, which negotiates a version with each peer. "Versions" in doc.go
// explains how to add a frame kind or a field.
const LatestProtocolVersion = 4

// Release 0.1 speaks version 1. Release 0.2 speaks version 2, which has the same frames. Later
// kinds and flags belong to version 3, which release 0.3 speaks. Version 4 has the same frames, and
// further requests.
const (
	lastKindOfV1 = AcceptProgressiveCall
	flagsOfV1    = FlagTombstone<<1 - 1
)

// requiredVersion returns the lowest protocol version that can decode a frame, which is the frame's
// first byte.
func requiredVersion(kind Kind, flags uint16) uint8 {
	if kind > lastKindOfV1 || flags > flagsOfV1 {
		return 3
	}
	return 1
}

// flagsKnownTo returns the flags that a protocol version supports.
func flagsKnownTo(version uint8) uint16 {
	if version < 3 {
		return flagsOfV1
	}
	return 1<<16 - 1
}

// DowngradeFrame appends the frame b without the fields that a peer of the given version does not
// support. It returns nil if that version does not support the frame's kind, or if b is malformed.
func DowngradeFrame(dst, b []byte, version uint8) []byte {
	var f Frame
	if f.Parse(b) != nil || requiredVersion(f.Kind, 0) > version {
		return nil
	}
	f.Flags &= flagsKnownTo(version)
	return AppendFrame(dst, &f)
}
