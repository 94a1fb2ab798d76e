package conformance

import (
	"fmt"
	"slices"
	"testing"
)

func TestOnlyAHistoryPerTopicRecordsAnEventThatExcludesASession(t *testing.T) {
	withNewCluster(t, func(p *place) {
		for topic, reason := range map[string]any{"plain.a": "filtered", "room.a": nil} {
			recordsExcluding := reason == nil
			publisher := p.connectOn("publisher", 0).hello(realm, detailsRoles)
			once := fmt.Sprintf(`,"exclude":[7],"x_once":[%q,1]`, topic)
			var recorded []uint64

			for _, c := range []struct {
				options    string
				want       any
				isRecorded bool
			}{
				{``, nil, true},
				{`,"exclude_authid":["ann"]`, nil, true},
				{`,"exclude":[7]`, reason, recordsExcluding},
				{`,"exclude":[]`, reason, recordsExcluding},
				{`,"exclude":[7],"x_retain_required":true`, reason, recordsExcluding},
				{once, reason, recordsExcluding},
				{once, reason, false}, // a retry
				{`,"eligible":[7]`, nil, false},
				{`,"eligible":[7,8],"exclude":[7]`, nil, false},
			} {
				id, details := publisher.publishText(topic, c.options, 10)
				if got := details["x_not_recorded"]; got != c.want {
					p.Errorf("%s with the options {%s}: x_not_recorded is %v, want %v", topic, c.options, got, c.want)
				}
				if c.isRecorded {
					recorded = append(recorded, id)
				}
			}

			p.eventually("the recorded events in the history of "+topic, func() bool {
				reader, subscription := p.openHistory(topic)
				defer reader.hangUp()
				return slices.Equal(idsOfPast(reader.history(subscription, "")), recorded)
			})

			if _, details := p.join("other library").publishText(topic, `,"exclude":[7]`, 10); details != nil {
				p.Errorf("%s: a publisher that did not opt in gets the details %v", topic, details)
			}
			if _, details := publisher.publishText("no.history", `,"exclude":[7]`, 10); details != nil {
				p.Errorf("a topic without a history has the details %v", details)
			}

			body := fmt.Sprintf(`{"topic":%q,"options":{"exclude":[7]}}`, topic)
			if out := p.ok(p.post(0, "/publish", body)); out["not_recorded"] != reason {
				p.Errorf("%s: the bridge returns %v, want not_recorded: %v", topic, out, reason)
			}
		}
	}, smallHistoryFlags...)
}
