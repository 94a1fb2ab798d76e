package worker

import (
	"slices"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Session topics carry notices from the router to one session. They are not in the routing tables,
// and their subscription ids are the same on every node.
const (
	positionSubscriptionID    = 0x1a_6b6c_6570_6f73
	largeNoticeSubscriptionID = 0x1a_6b6c_656c_7267
)

// minAnnouncedMessageBytes is the size above which a message is preceded by a
// kleeblatt.session.on_large event, if the session has subscribed to that topic. A message of this
// size takes 2 s on a connection of 64 kbit/s.
const minAnnouncedMessageBytes = 16 << 10

// isAlwaysPermitted reports whether every session may perform an action without a rule in its role.
// That is the case if the action concerns only the session itself, or if the procedure does its own
// permission check: get_events, for example, checks the right to subscribe to the topic.
func (w *Worker) isAlwaysPermitted(a auth.Action, match wamp.Match, uri []byte) bool {
	switch string(uri) {
	case wamp.TopicPosition, wamp.TopicLarge, wamp.TopicDrain:
		return a == auth.Subscribe && match == wamp.Exact
	case wamp.ProcedureResume, wamp.ProcedureFlush, wamp.ProcedureLast, wamp.ProcedureRenew, wamp.ProcedureGetEvents:
		return a == auth.Call
	case wamp.ProcedurePresenceList, wamp.ProcedurePresenceUpdate:
		// These procedures check the right to subscribe to their topic.
		return a == auth.Call
	case wamp.ProcedureRetainedClear, wamp.ProcedureRetainedList:
		// These procedures check the permissions for their topics.
		return a == auth.Call
	case wamp.ProcedureFlushTestaments:
		// A client that switches from a leaving node to another first removes its testaments on the
		// leaving node.
		return a == auth.Call && w.eventRecovery.host.nodeIsLeaving
	}
	return false
}

// subscribeSessionTopic handles m if it subscribes to one of the router's per-session topics, and
// reports whether it did.
func (w *Worker) subscribeSessionTopic(slot uint32, m *codec.Message) bool {
	var id uint64
	switch string(m.URI) {
	case wamp.TopicPosition:
		id = positionSubscriptionID
		w.becomeResumable(slot, m.Options.Keep)
	case wamp.TopicLarge:
		id = largeNoticeSubscriptionID
		w.sessions.sessions[slot].wantsLargeMessageNotice = true
	case wamp.TopicDrain: // this is an ordinary subscription, which also shows that the client can move to another node
		w.eventRecovery.withheldAcks.setCanMove(slot, true)
		return false
	default:
		return false
	}

	at := len(w.arena)
	w.arena = codec.AppendSubscribed(w.arena, w.sessions.receivers[slot].serializer, m.Request, id)
	w.send(slot, at, true)
	return true
}

// unsubscribeSessionTopic ends a subscription to one of the router's per-session topics, or a
// presence membership. It reports whether the session had one with this id.
func (w *Worker) unsubscribeSessionTopic(slot uint32, id uint64) bool {
	if s := &w.sessions.sessions[slot]; id == largeNoticeSubscriptionID && s.wantsLargeMessageNotice {
		s.wantsLargeMessageNotice = false
		return true
	}
	return (id == positionSubscriptionID && w.endResumable(slot)) || w.presence.leaveRoom(slot, id)
}

// encodeSessionTopicEvent encodes an EVENT of one of the router's per-session topics into the
// arena.
func (w *Worker) encodeSessionTopicEvent(slot uint32, id uint64, args ...any) []byte {
	s := w.sessions.receivers[slot].serializer
	var p codec.Payload
	w.arena, p = codec.AppendPayload(w.arena, s, args, nil)
	at := len(w.arena)
	w.arena = codec.AppendEvent(w.arena, s, id, w.randomID(), &codec.EventDetails{}, p)
	return w.arena[at:len(w.arena):len(w.arena)]
}

// announceLargeMessages inserts a kleeblatt.session.on_large event ahead of each large message in
// w.out[from:]. A browser sees no progress within a message, so without the announcement it would
// mistake a slow connection for a silent node.
func (w *Worker) announceLargeMessages(from int) {
	isLarge := func(e Effect) bool {
		return w.messageBytes(&e) > minAnnouncedMessageBytes && (e.Kind == FxSend || e.Kind == FxFanout)
	}
	first := slices.IndexFunc(w.effects[from:], isLarge)
	if first < 0 {
		return
	}

	w.scratch.effectsCopy = append(w.scratch.effectsCopy[:0], w.effects[from+first:]...)
	w.effects = w.effects[:from+first]
	for _, e := range w.scratch.effectsCopy {
		if isLarge(e) {
			if e.Kind == FxSend {
				w.sendLargeMessageNotice(e.Conn, len(e.Bytes))
			}
			for _, c := range e.Conns {
				w.sendLargeMessageNotice(c, w.messageBytes(&e))
			}
		}
		w.emitEffect(e)
	}

	clear(w.scratch.effectsCopy)
}

func (w *Worker) sendLargeMessageNotice(c Conn, bytes int) {
	if slot, ok := w.sessions.byConn.get(uint64(c)); ok && w.sessions.sessions[slot].wantsLargeMessageNotice {
		w.sendBytes(slot, w.encodeSessionTopicEvent(slot, largeNoticeSubscriptionID, bytes), false)
	}
}
