package wire

import (
	"reflect"
	"testing"
)

func FuzzLossReport(f *testing.F) {
	f.Add(AppendLossReport(nil, LossReport{Nonce: 1<<64 - 1}))
	f.Add(AppendLossReport(nil, LossReport{Nonce: 7, Subscriptions: []uint64{1, 1 << 53}}))

	f.Fuzz(func(t *testing.T, body []byte) {
		report, err := ParseLossReport(body)
		if err != nil {
			return
		}

		again, err := ParseLossReport(AppendLossReport(nil, report))
		if err != nil || !reflect.DeepEqual(again, report) {
			t.Errorf("encoding and parsing %+v gave %+v and the error %v", report, again, err)
		}
	})
}
