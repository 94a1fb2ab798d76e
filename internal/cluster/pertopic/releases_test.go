package pertopic

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// relayedRecord returns an event that excludes the users or, if original is not 0, a release for
// them.
func relayedRecord(n, original int, users string) wire.HistoryRecord {
	r := record(n, 0)
	list := bytes.Fields([]byte(users))
	f := wire.Frame{
		Kind: wire.Publish, Flags: wire.FlagOnceSequence, ID: r.ID, Serializer: wamp.JSON,
		Once:   wire.OnceSequencePosition{Sequence: r.Key.Sequence, N: r.Key.N},
		Filter: topics.Filter{Has: topics.HasExcludeAuthID, ExcludeAuthID: list, EligibleAuthID: list},
	}
	if original != 0 {
		f.MarkAsHeldCopy(uint64(original))
		f = f.ReleaseFrame()
	}
	r.Frame = string(wire.AppendFrame(nil, &f))
	return r
}

func TestReleasesDisplaceNoEventsInAnyOrder(t *testing.T) {
	const users = "bob cat dan"
	all := []wire.HistoryRecord{relayedRecord(30, 0, users)}
	for n := 1; n <= 9; n++ {
		all = append(all, relayedRecord(n, 0, users), relayedRecord(10+n, n, "cat"),
			relayedRecord(40+n, min(n, 8), "dan"))
	}
	random := rand.New(rand.NewPCG(1, 1))
	for _, limits := range []route.TopicLimits{
		{Events: 4, Bytes: 1 << 20}, {Events: 50, Bytes: 4*len(all[0].Frame) + 1},
	} {
		digests := map[uint64]bool{}
		for range 100 {
			s := Store{BudgetBytes: 1 << 20}
			var topic *Topic
			for _, i := range random.Perm(2 * len(all)) {
				topic = s.Add(0, Key{"r", "t"}, route.TopicHistory{TopicLimits: limits}, all[i/2])
			}
			digests[topic.digest()] = true
			if len(digests) > 1 || topic.releases.count != 2 {
				t.Fatalf("%d different copies, with %d releases", len(digests), topic.releases.count)
			}
			logEditor{eventLog: &topic.eventLog, limits: limits}.reduceToWindow()
			got := ""
			for _, r := range topic.records {
				var f wire.Frame
				f.Parse([]byte(r.Frame))
				got += fmt.Sprintf("%d%s ", f.ID, f.Filter.ExcludeAuthID)
			}
			if want := "7[bob] 8[bob] 9[bob dan] 30[bob cat dan] "; got != want {
				t.Fatalf("the events and their excluded users are %s, want %s", got, want)
			}
		}
	}
}
