package tables

import (
	"slices"
	"weak"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"github.com/tinylib/msgp/msgp"
)

// The response to a meta procedure about sessions is merged from partial responses, in which each
// node reports the data that only it has.

// responseFromMsgPack returns a response with one value, which may contain data that is already
// encoded in MessagePack.
func responseFromMsgPack(q *route.Query, value any) route.Response {
	var t codec.Transcoder
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{value}, nil)
	raw, err := t.TranscodePayload(nil, wamp.MsgPack, q.Serializer, p)
	if err != nil {
		return route.Response{Err: wamp.ErrUnavailable, Text: err.Error()}
	}
	return route.Response{Payload: codec.Payload{N: p.N, Raw: raw}}
}

// typicalEncodedIDBytes is the typical size of an id in the most compact serializers. JSON needs 17
// bytes.
const typicalEncodedIDBytes = 9

// idListExceedsMaxBytes reports whether a list of that many ids would exceed the caller's maximum
// message size.
func idListExceedsMaxBytes(q *route.Query, ids int) bool {
	return uint64(ids)*typicalEncodedIDBytes > uint64(q.MaxBytes)
}

// PartialResponse is one node's contribution to the response of a meta procedure.
type PartialResponse struct {
	Found   bool     // the session, subscription or registration exists
	Count   uint64   // the number of matching sessions
	Created int64    // when the subscription was created, in wall-clock milliseconds; 0: unknown
	IDs     []uint64 // the ids of the matching sessions, such as the subscribers of a subscription
	Element string   // the encoded element of the requested session
	More    string   // the session's additional details, as a MessagePack dict; never sent to a peer

	// sessionSnapshot holds further sessions, which belong in the result if they pass the query's
	// role filter. It is never sent to a peer.
	sessionSnapshot   *sessionListSnapshot
	roleFilterNumbers []uint32
}

// Add merges another node's partial response into p.
func (p *PartialResponse) Add(o *PartialResponse) {
	p.Found = p.Found || o.Found
	p.Count += o.Count
	if p.Created == 0 || (o.Created != 0 && o.Created < p.Created) {
		p.Created = o.Created
	}
	p.IDs = append(p.IDs, o.IDs...)
	if p.Element == "" {
		p.Element = o.Element
	}
	if p.More == "" {
		p.More = o.More
	}
}

// PartialAnswer returns the partial response to a query for the sessions in the directory: those of
// the whole cluster, or only the local ones if sessions are not replicated.
func (d *Directory) PartialAnswer(q *route.Query) (p PartialResponse) {
	r := d.openRealm(q.Realm)
	if r == nil {
		return p
	}

	l := &d.sessionsByRealm[r.Index]
	switch q.Kind {
	case route.QuerySessionCount:
		p.Count = uint64(l.countMatchingSessions(q))
	case route.QuerySessionList:
		p.sessionSnapshot = l.visibleSessions.snapshot()
		p.roleFilterNumbers = l.roleNumbers(q)
	case route.QuerySession:
		if x, known := l.byID.lookup(q.Session); known && x.isVisible() {
			p.Found = true
			p.Element = x.element
			p.More = l.clientDetailsByID[q.Session].msgpackDict
		}
	}
	return p
}

// Return builds the final response, after all partial responses have been merged into p.
func (p *PartialResponse) Return(q *route.Query) route.Response {
	switch q.Kind {
	case route.QuerySessionCount, route.QuerySubscriberCount:
		return q.Return([]any{p.Count}, nil)
	case route.QuerySessionList, route.QuerySubscribers, route.QueryKillAuthID:
		merged := *p
		a := route.Response{Make: func() route.Response { return merged.sessionListResponse(q) }}
		if len(p.IDs) == 0 && p.sessionSnapshot != nil && !q.Filtered {
			a.Same = responseKeyOf(q, weak.Make(p.sessionSnapshot))
		}
		return a
	case route.QuerySession:
		e, err := wire.ParseElement(p.Element)
		if !p.Found || err != nil {
			return route.Response{Err: wamp.ErrNoSuchSession}
		}
		return responseFromMsgPack(q, appendClientDetails(sessionDetails(&e), p.More))
	case route.QueryKillAuthRole, route.QueryKillAll: // these procedures return a count, not a list
		return q.Return([]any{len(p.IDs)}, nil)
	case route.QueryKillSession, route.QueryRemoveCallee, route.QueryRemoveSubscriber:
		if !p.Found {
			return route.Response{Err: wamp.ErrNoSuchSession}
		}
		return route.Response{}
	case route.QueryForgetNode:
		if !p.Found {
			return route.Response{
				Err:  wamp.ErrInvalidArgument,
				Text: "no unreachable node has that name, and no unconfirmed seed has that address",
			}
		}
		return route.Response{}
	}
	return route.Response{Err: wamp.ErrNoSuchProcedure}
}

// sessionListResponse returns a response with all session ids, sorted.
func (p *PartialResponse) sessionListResponse(q *route.Query) route.Response {
	ids := p.sessionSnapshot.appendIDs(p.IDs, q.Filtered, p.roleFilterNumbers)
	slices.Sort(ids)
	ids = slices.Compact(ids)

	if idListExceedsMaxBytes(q, len(ids)) {
		return route.Response{
			Err:  wamp.ErrPayloadSizeExceeded,
			Text: "the list of sessions does not fit in one message",
		}
	}
	return q.Return([]any{ids}, nil)
}

func (s *realmSessions) countMatchingSessions(q *route.Query) (n int) {
	if !q.Filtered {
		return s.visibleSessions.length
	}
	for _, role := range q.Roles {
		n += s.sessionsByRole[role].count
	}
	return n
}

// roleNumbers returns the sorted numbers of the roles in the query's filter.
func (s *realmSessions) roleNumbers(q *route.Query) (roles []uint32) {
	for _, role := range q.Roles {
		if r, known := s.sessionsByRole[role]; known {
			roles = append(roles, r.roleNumber)
		}
	}
	slices.Sort(roles)
	return roles
}

// listMatchingSessions returns the sorted ids of the sessions that match the query. It scans all
// sessions.
func (s *realmSessions) listMatchingSessions(q *route.Query) []uint64 {
	ids := s.visibleSessions.snapshot().appendIDs([]uint64{}, q.Filtered, s.roleNumbers(q))
	slices.Sort(ids)
	return ids
}

// AppendPartialResponse appends the encoded partial response.
func AppendPartialResponse(dst []byte, p *PartialResponse) []byte {
	found := uint64(0)
	if p.Found {
		found = 1
	}

	dst = msgp.AppendUint64(dst, found)
	dst = msgp.AppendUint64(dst, p.Count)
	dst = msgp.AppendUint64(dst, uint64(max(p.Created, 0)))
	dst = msgp.AppendString(dst, p.Element)
	return wire.AppendIDs(dst, p.IDs)
}

// ParsePartialResponse decodes the output of AppendPartialResponse. The result does not alias b.
func ParsePartialResponse(b []byte) (p PartialResponse, err error) {
	r := wire.Reader{Unread: b}
	p.Found = r.ReadUint(1) == 1
	p.Count = r.ReadUint(1 << 62)
	p.Created = int64(r.ReadUint(1 << 62))
	p.Element = string(r.ReadText())
	p.IDs = r.ReadIDs(nil, len(b))
	return p, r.Err()
}

// responseKey identifies the content of a large response. Two responses with equal keys have the
// same encoding.
type responseKey struct {
	kind                route.QueryKind
	serializer          wamp.Serializer
	maxBytes            uint32
	weakPointerToSource any // a weak pointer to the response's source data, so that the key does not keep it alive
}

func responseKeyOf(q *route.Query, source any) any {
	return responseKey{q.Kind, q.Serializer, q.MaxBytes, source}
}
