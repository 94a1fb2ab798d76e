package sim

import (
	"strconv"
	"strings"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// historyLoad is the workload of all runs that check histories with per_topic. Its publishers
// (history_publisher.go) and readers (history_reader.go) write the operation log (topics_log.go).
// The run sets their pace, and checks the results.
type historyLoad struct {
	realm      string
	observer   historyObserver
	topics     []*topicLog
	events     []*historyEvent // all published events, by payloadIndex
	publishers []*historyPublisher
}

// historyObserver is the run that a historyLoad belongs to.
type historyObserver interface {
	// siteForClient returns the site for a new session, or nil. previous is that of the client's
	// last session, and may be nil.
	siteForClient(previous *site) *site
	// onAttempt is called before a PUBLISH is sent. At an event's first attempt, it may set the
	// padding and the required error.
	onAttempt(*historyAttempt)
	onPublished(a *historyAttempt, details map[string]any)
	onRefused(a *historyAttempt, uri any)
	onReadStart(*historyRead)
	onReadResult(*historyRead)
}

// addTopic adds a topic that the given history covers.
func (l *historyLoad) addTopic(h route.TopicHistory) {
	i := len(l.topics)
	l.topics = append(l.topics,
		&topicLog{index: i, name: h.Pattern + strconv.Itoa(i), limits: h.TopicLimits, isSynced: h.Disks > 0})
}

func isHistoryTopic(name string) bool {
	return strings.HasPrefix(name, roomTopicPrefix) || strings.HasPrefix(name, syncedTopicPrefix)
}

func (l *historyLoad) unackedCount() (n int) {
	for _, x := range l.publishers {
		n += len(x.unackedEvents)
	}
	return n
}

func (l *historyLoad) publishersAreIdle() bool { return l.unackedCount() == 0 }

// eventMarker follows the index in an event's arguments, so that eventIn can find the index in a
// stored record.
const eventMarker = `,"event`

// arguments returns the event's arguments as JSON.
func (e *historyEvent) arguments() string {
	return "[" + strconv.Itoa(e.payloadIndex) + eventMarker + strings.Repeat("x", e.paddingBytes) + `"]`
}

// eventOf returns the event with these decoded arguments.
func (l *historyLoad) eventOf(args any) *historyEvent { return l.events[firstArgumentAsInt(args)] }

// eventIn returns the event whose arguments are part of a stored record.
func (l *historyLoad) eventIn(record string) *historyEvent {
	before, _, _ := strings.Cut(record, eventMarker)
	index, err := strconv.Atoi(before[strings.LastIndexByte(before, '[')+1:])
	if err != nil {
		panic(err)
	}
	return l.events[index]
}

// checkPublicationID checks that an event has the same id in all acknowledgements and results.
func (w *World) checkPublicationID(e *historyEvent, id float64) {
	if e.publicationID != 0 && e.publicationID != id {
		w.reportViolation("%v has the publication ids %.0f and %.0f", e, e.publicationID, id)
	}
	e.publicationID = id
}

// callInNewSession calls a procedure on a site in a new session, and returns the response, or nil
// if none arrives.
func (l *historyLoad) callInNewSession(s *site, procedure, argument string) (reply []any) {
	w := s.world
	c := s.world.connectJSON(s, l.realm)
	c.request(func(m []any) { reply = m }, wamp.Call, `{},%q,[%q]`, procedure, argument)
	w.waitFor(callTimeout, func() bool { return reply != nil || c.conn.isClosed })
	c.conn.close()

	w.logf("%s(%s) on %s returns %v", procedure, argument, s.name, reply)
	return reply
}

func callSucceeded(reply []any) bool { return reply != nil && reply[0] == float64(wamp.Result) }
