package worker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp/codec"
)

func readLastEventsArguments(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	err, text = readIDArgument(q, args, nil)
	if err != "" {
		return err, text
	}

	var n uint64
	if err, _ = readUintArgument(&n, args, 1, ""); err != "" || n == 0 {
		return argumentError(args, 1, "a positive number of events")
	}

	q.History.Limit = int(min(n, route.MaxTopicHistoryEvents))
	return "", ""
}
