package wire

import (
	"bytes"
	"testing"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

func retainedPublication() Frame {
	return Frame{Kind: Publish, Flags: FlagRetain, Realm: []byte("r"), URI: []byte("t"), Serializer: wamp.JSON}
}

func TestStoredFrameOmitsTheVersion(t *testing.T) {
	f := retainedPublication()
	want := AppendFrame(nil, &f)

	f.SetVersion(1 << 56)
	got := AppendWithoutSequenceFields(nil, &f)

	if !bytes.Equal(got, want) {
		t.Errorf("the stored frame is %x, want %x", got, want)
	}
}

func TestFullListOfRolesDisplacesTheVersion(t *testing.T) {
	f := retainedPublication()
	f.Filter = topics.Filter{Has: topics.HasExcludeAuthRole, ExcludeAuthRole: make([][]byte, maxFilterItems)}
	f.SetVersion(1 << 56)

	var got Frame
	if err := got.Parse(AppendFrame(nil, &f)); err != nil {
		t.Fatalf("parsing the frame: %v", err)
	}

	if n := len(got.Filter.ExcludeAuthRole); n != maxFilterItems {
		t.Errorf("the filter has %d roles, want %d", n, maxFilterItems)
	}
	if v := got.KnownVersion(); v != 0 {
		t.Errorf("the version is %d, want none", v)
	}
}

func TestVersionNeedsNoAllocation(t *testing.T) {
	f := retainedPublication()
	f.SetVersion(1 << 56)
	buffer := make([]byte, 0, 100)

	allocs := testing.AllocsPerRun(10, func() {
		var fresh Frame
		if fresh.Parse(AppendFrame(buffer, &f)) != nil || fresh.KnownVersion() != f.Version {
			t.Fatal("the version does not arrive")
		}
	})

	if allocs != 0 {
		t.Errorf("encoding and decoding take %v allocations, want 0", allocs)
	}
}
