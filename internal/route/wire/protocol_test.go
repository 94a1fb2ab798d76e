package wire

import (
	"bytes"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"pgregory.net/rapid"
)

// TestVersions checks the handling of a field and of a frame kind that version 1 does not have.
func TestVersions(t *testing.T) {
	const flagNews = FlagInReplayBuffer
	f := Frame{
		Kind: Publish, Flags: FlagDisclose | flagNews, Realm: []byte("realm1"), URI: []byte("com.example.topic"), ID: 7,
		Serializer: wamp.JSON, Payload: codec.Payload{N: 1, Raw: []byte(`["hello"]`)},
	}
	b := AppendFrame(nil, &f)
	if b[0] != 3 {
		t.Errorf("a frame with a new field says that version %d can read it", b[0])
	}
	f.Flags = FlagDisclose
	for _, version := range []uint8{1, 2} {
		if old := DowngradeFrame(nil, b, version); !bytes.Equal(old, AppendFrame(nil, &f)) || old[0] != 1 {
			t.Errorf("a peer of version %d gets % x", version, old)
		}
	}
	if requiredVersion(lastKindOfV1+1, 0) != 3 {
		t.Error("a new kind of frame is sent to neighbours of version 1")
	}
	if old := DowngradeFrame(nil, []byte{3, byte(lastKindOfV1 + 1)}, 1); old != nil {
		t.Errorf("a frame of a new kind becomes % x", old)
	}
}

// A frame that uses no newer feature is encoded exactly as in version 0.1.
func TestDowngradePreservesVersion1Frames(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := anyFrame.Draw(t, "frame")
		b := AppendFrame(nil, &f)
		f.Flags &= flagsOfV1
		old := AppendFrame(nil, &f)
		if old[0] != 1 {
			t.Fatalf("it needs version %d", old[0])
		}
		if !bytes.Equal(DowngradeFrame(nil, b, 1), old) {
			t.Fatal("it is not what a worker writes that has no news")
		}
	})
}
