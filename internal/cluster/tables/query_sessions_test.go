package tables

import (
	"reflect"
	"slices"
	"testing"
)

// FuzzPartialResponse checks that every partial response that parses survives a round trip.
func FuzzPartialResponse(f *testing.F) {
	f.Add(AppendPartialResponse(nil,
		&PartialResponse{Found: true, Count: 3, Created: 1 << 60, Element: "e", IDs: []uint64{1, 2, 1 << 53}}))
	f.Add(AppendPartialResponse(nil, &PartialResponse{}))
	f.Add([]byte{0, 0, 0, 0xa0, 0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := ParsePartialResponse(b)
		if err != nil {
			return
		}
		again, err := ParsePartialResponse(AppendPartialResponse(nil, &p))
		if slices.Equal(again.IDs, p.IDs) {
			again.IDs = p.IDs // nil or empty
		}
		if err != nil || !reflect.DeepEqual(again, p) {
			t.Errorf("%+v became %+v, %v", p, again, err)
		}
	})
}
