package bridge

import (
	"slices"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// gapNotice is the data of a gap event.
type gapNotice struct {
	Reason   string   `json:"reason"`
	Topics   []string `json:"topics"`
	Complete bool     `json:"complete"`
}

func (g gapNotice) equals(o gapNotice) bool {
	return g.Reason == o.Reason && slices.Equal(g.Topics, o.Topics)
}

// subscribeAndResume makes all subscriptions, the first of which is that of the positions, and
// queues the resume call. The router withholds the events of kept topics until that call.
func (k *keptStream) subscribeAndResume(all []subscription, lastEventID string) error {
	previous, isUsable := parseEventID(lastEventID, k.userDigest)
	k.addTopics(all[1:])
	successors := k.inheritProgress(&previous)
	if err := k.subscribe(all); err != nil {
		return err
	}
	k.positionSubscriptionID = all[0].id
	k.reportUnlistedValues(k.topicsWithUnknownValues())

	checkpoint := resume.Checkpoint{Position: previous.position}
	for _, e := range previous.seen {
		if t := successors[e.topicIndex()]; t != nil {
			checkpoint.Seen = append(checkpoint.Seen,
				resume.SeenEvent{Subscription: t.id, Publication: e.publication()})
		}
	}

	k.onlyResumes = isUsable
	granted := make([]resume.Granted[*keptTopic], len(k.topics))
	for i := range k.topics {
		t := &k.topics[i]
		// An unusable id may have had any of the topics, so all of them need a gap notice.
		isNew := lastEventID == "" || (isUsable && !slices.Contains(successors, t))
		k.onlyResumes = k.onlyResumes && !isNew && t.historyCount >= t.last && !t.awaitsRetained()
		granted[i] = resume.Granted[*keptTopic]{Key: t, SubscriptionID: t.id, IsNew: isNew}
	}

	k.recoverySession = k.recovery.Continue(checkpoint, granted)
	k.runRecoveryActions()
	return nil
}

func (k *keptStream) addTopics(requested []subscription) {
	for i := range requested {
		if requested[i].keep {
			k.topics = append(k.topics, keptTopic{subscription: &requested[i], index: len(k.topics)})
		}
	}

	k.id.topics = make([]topicProgress, len(k.topics))
	for i := range k.topics {
		t := &k.topics[i]
		t.topicProgress = &k.id.topics[i]
		t.topicDigest = digestOf(t.match.String() + " " + t.topic)
		t.stateDigest = digestOf(t.presence)
		t.list.isExact = t.match == wamp.Exact
	}
}

// inheritProgress takes over the parts of the client's last id that still apply to this request.
// For each topic of that id, it returns the same topic of this stream, or nil if the client has
// dropped it.
func (k *keptStream) inheritProgress(previous *eventID) (successors []*keptTopic) {
	successors = make([]*keptTopic, len(previous.topics))
	for i, p := range previous.topics {
		for j := range k.topics {
			if t := &k.topics[j]; t.topicDigest == p.topicDigest && !slices.Contains(successors, t) {
				successors[i] = t
				t.inherit(p)
				break
			}
		}
	}

	k.id.passed = inheritEvents(previous.passed, successors)
	k.chooseMemberToken(previous)
	return successors
}

func inheritEvents(events []topicEvent, successors []*keptTopic) (inherited []topicEvent) {
	for _, e := range events {
		if t := successors[e.topicIndex()]; t != nil {
			inherited = append(inherited, newTopicEvent(t.index, e.publication()))
		}
	}
	return inherited
}

func (t *keptTopic) inherit(p topicProgress) {
	if t.last > 0 {
		t.historyCount = p.historyCount
		t.historyIsStale = p.historyIsStale
	}
	if t.stateDigest == p.stateDigest {
		t.stateOrder = p.stateOrder
	}
	if t.getRetained {
		t.inheritValues(p)
	}
}

// updateID copies the state of the recovery into k.id.
func (k *keptStream) updateID() {
	checkpoint := k.recovery.Checkpoint()
	k.id.position = checkpoint.Position
	k.id.seen = k.id.seen[:0]
	for _, e := range checkpoint.Seen {
		k.id.seen = append(k.id.seen, newTopicEvent(k.topicOf(e.Subscription).index, e.Publication))
	}
}

func (k *keptStream) onPosition(m *codec.Message) {
	k.recoverySession.OnPositionEvent(resume.ParsePosition(wamp.JSON, m.Payload))
	k.idIsUnsent = true

	// The previous position may predate a retained event's publication, which would then be replayed.
	if k.hasResumed {
		k.forgetPassed(func(t *keptTopic) bool { return !t.awaitsRetained() })
	}
	k.runRecoveryActions()
}

func (k *keptStream) runRecoveryActions() {
	for a, ok := k.recovery.NextAction(); ok; a, ok = k.recovery.NextAction() {
		switch a.Kind {
		case resume.CallResume:
			k.callResume(a.Request)
		case resume.ReportGap:
			k.reportGap(a.Gap)
		case resume.Recovered:
			k.hasResumed = true
			k.idIsUnsent = true
			k.completeRetained()
		}
	}
	k.readHistories()
}

// callResume calls resume. If the router rejects the position, the recovery starts without one. Any
// other error fails the request, because the HTTP client does the retrying.
func (k *keptStream) callResume(r *resume.Request) {
	k.requests.call(resume.Procedure, r.Payload(wamp.JSON), func(m *codec.Message) error {
		switch {
		case m.Type != wamp.Error:
			k.recoverySession.OnResumed(resume.ParseResult(wamp.JSON, m.Payload))
		case string(m.URI) == wamp.ErrInvalidArgument && r.Position != "":
			k.recoverySession.OnResumeFailed(wamp.ErrInvalidArgument)
		default:
			return resumeErrorOf(m)
		}
		k.runRecoveryActions()
		return nil
	})
}

func (k *keptStream) reportGap(g *resume.Gap[*keptTopic]) {
	notice := gapNotice{Reason: g.Reason, Complete: g.Complete}
	var unlisted []*keptTopic
	slices.SortFunc(g.Subscriptions, func(a, b *keptTopic) int { return a.index - b.index })
	for _, t := range g.Subscriptions {
		notice.Topics = append(notice.Topics, t.topic)
		if g.Complete {
			continue
		}

		t.markHistoryStale()
		switch {
		case k.hasResumed || !t.defersRetained:
			// The router corrects the values that change during this response.
		case t.list.isOverflown && g.Reason != resume.NotResumed:
			unlisted = append(unlisted, t)
		default:
			k.startOver(t)
		}
	}

	k.writeGap(notice)
	k.reportUnlistedValues(unlisted)
}

func (k *keptStream) writeGap(notice gapNotice) {
	// After a long absence, every worker of the cluster causes the same notice. The application
	// cannot reload before the response starts, so one notice covers all equal ones up to then.
	if !k.out.hasStarted() {
		if slices.ContainsFunc(k.heldGaps, notice.equals) {
			return
		}
		k.heldGaps = append(k.heldGaps, notice)
	}

	k.out.write(encodeEvent("gap", notice), true)
}
