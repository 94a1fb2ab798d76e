package telemetry

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/session/traffic"
)

// pausingRank puts a subscriber that pauses a publisher above those that only have a large queue.
const pausingRank = 1 << 40

// pausedPublishers are the sessions of a report that have been waiting for a subscriber for long.
// Such a pause also makes the publisher's procedures slow, so one finding reports all of that.
type pausedPublishers []*traffic.SessionRow

func pausesOf(r *traffic.Report) (p pausedPublishers) {
	for i := range r.Sessions {
		if s := &r.Sessions[i]; s.PausedFor != 0 && s.PausedMillis >= alarm.MinReportedPause.Milliseconds() {
			p = append(p, s)
		}
	}
	return p
}

func (p pausedPublishers) hasPublisher(id uint64) bool {
	return slices.ContainsFunc(p, func(s *traffic.SessionRow) bool { return s.ID == id })
}

// delaysCalleeOf reports whether calls of the procedure wait for one of the publishers.
func (p pausedPublishers) delaysCalleeOf(procedure *traffic.ProcedureRow) bool {
	return slices.ContainsFunc(p, func(s *traffic.SessionRow) bool {
		return s.Realm == procedure.Realm && slices.Contains(strings.Fields(s.PausedProcedures), procedure.URI)
	})
}

// waitingFor returns the publishers that wait for one subscriber.
func (p pausedPublishers) waitingFor(subscriber uint64) pausedPublishers {
	return slices.DeleteFunc(slices.Clone(p), func(s *traffic.SessionRow) bool { return s.PausedFor != subscriber })
}

// describe completes a sentence about the subscriber for which the publishers wait.
func (p pausedPublishers) describe(r *traffic.Report) string {
	first := p[0]
	duration := alarm.FormatDuration(time.Duration(first.PausedMillis) * time.Millisecond)
	text := fmt.Sprintf(". It has paused the publisher %s (session %d on %s) for %s",
		admin.UserAndProgram(first.AuthID, first.Agent), first.ID, first.Node, duration)
	if len(p) > 1 {
		text += fmt.Sprintf(", and %d more", len(p)-1)
	}

	var delayed []string
	for i := range r.Topics {
		if t := &r.Topics[i]; p.hasPublisher(t.Publisher.ID) {
			delayed = append(delayed, t.URI)
		}
	}
	for i := range r.Procedures {
		if p.delaysCalleeOf(&r.Procedures[i]) {
			delayed = slices.Insert(delayed, 0, "the calls of "+r.Procedures[i].URI)
		}
	}

	switch len(delayed) {
	case 0:
		return text
	case 1:
		return text + ", which delays " + delayed[0]
	case 2:
		return text + ", which delays " + delayed[0] + " and " + delayed[1]
	}
	return text + fmt.Sprintf(", which delays %s, %s and %d more", delayed[0], delayed[1], len(delayed)-2)
}

func slowConsumers(r *traffic.Report) []rankedProblem {
	pauses := pausesOf(r)
	found := sessionProblems(r, func(s *traffic.SessionRow) (key, text string, rank float64) {
		switch {
		case !s.Slow:
			return "", "", 0
		case s.ClosedFor > 0:
			text = "was disconnected " + formatTimeSinceClose(s) + " for reading too slowly"
			return s.AuthID, text, -float64(s.ClosedFor)
		}

		text = "reads too slowly: " + admin.FormatBytes(float64(s.Queue)) + " queued"
		if s.Dropped > 0 {
			text += fmt.Sprintf(", %d events dropped", s.Dropped)
		}

		rank = float64(s.Queue)
		if len(pauses.waitingFor(s.ID)) > 0 {
			rank += pausingRank
		}
		return s.AuthID, text, rank
	})

	for i := range found {
		subscriber, _ := strconv.ParseUint(found[i].Session, 10, 64)
		if waiting := pauses.waitingFor(subscriber); len(waiting) > 0 {
			found[i].Text += waiting.describe(r)
		}
	}
	return found
}
