package worker

import (
	"math"

	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// readGetEventsArguments reads the arguments of wamp.subscription.get_events: a subscription id,
// and keywords that select events.
func readGetEventsArguments(q *route.Query, args []any, kwargs codec.Dict) (err, text string) {
	err, text = readIDArgument(q, args, nil)
	if err != "" {
		return err, text
	}

	h := &q.History
	for i := range kwargs {
		v := kwargs[i].Value
		if kind := ageKeywordDescriptions[kwargs[i].Key]; kind != "" {
			if v != nil && !readAgeKeyword(q, kwargs[i].Key, v) {
				return keywordError(kwargs[i].Key, v, kind)
			}
			continue
		}
		if v != nil && !history.SetQueryOption(h, kwargs[i].Key, v) {
			return keywordError(kwargs[i].Key, v, history.DescribeQueryOption(kwargs[i].Key))
		}
	}

	if q.LikeCrossbar && len(args) > 1 {
		return readCrossbarLimit(q, args)
	}
	return "", ""
}

// readCrossbarLimit reads the second argument of Crossbar's get_events: how many of the newest
// events to return, or null for all.
func readCrossbarLimit(q *route.Query, args []any) (err, text string) {
	q.CrossbarEvents = true
	q.History.Reverse = true
	switch limit, isNumber := args[1].(uint64); {
	case args[1] == nil:
		return "", ""
	case !isNumber:
		return argumentError(args, 1, "the maximum number of events")
	case limit == 0:
		q.History.Before = 1 // selects no event, whereas a Limit of 0 would select all
	default:
		q.History.Limit = int(min(limit, math.MaxInt32))
	}
	return "", ""
}

// ageKeywordDescriptions maps each keyword argument that clients of release 0.2 use to request
// missed events to a description of its valid values, for error texts.
var ageKeywordDescriptions = map[string]string{
	"ago": "a positive number of milliseconds",
	"had": "a list of at most 16 publication ids",
	"was": "the id of the client's previous session, or a list of at most 16 recent session ids",
}

func readAgeKeyword(q *route.Query, key string, v any) (ok bool) {
	switch key {
	case "had":
		q.Had, ok = readIDs(v, maxAgeQueryIDs)
		return ok
	case "was":
		if _, isList := v.([]any); !isList {
			v = []any{v}
		}
		q.Was, ok = readIDs(v, maxAgeQueryIDs)
		return ok
	}

	n, isNumber := v.(uint64)
	q.Ago = int64(min(n, math.MaxInt32))
	return isNumber && n > 0
}

// readIDs reads a list of at most limit ids.
func readIDs(v any, limit int) (ids []uint64, ok bool) {
	list, ok := v.([]any)
	if !ok || len(list) > limit {
		return nil, false
	}

	for _, v := range list {
		id, isNumber := v.(uint64)
		if !isNumber || !wamp.ValidID(id) {
			return nil, false
		}
		ids = append(ids, id)
	}
	return ids, true
}
