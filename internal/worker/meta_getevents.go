package worker

import (
	"math"

	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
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
