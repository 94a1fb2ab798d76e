package client

import (
	"maps"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A publication that is sent again must not bring back a retained value that the client has cleared
// since. It is then sent without its retain options.

// clearsPerSweep is the number of clears after which the needless entries are removed.
const clearsPerSweep = 1024

// clearedTopics has at most clearsPerSweep topics besides those of the publications that can be sent
// again. Client.mu guards it.
type clearedTopics struct {
	// lastOnceSeqs has the number of the client's last publication before each topic's latest clear.
	lastOnceSeqs map[string]uint64
	clearCount   uint64
}

// trackClear records a call of wamp.ProcedureRetainedClear that is about to be sent. It returns the
// handler to use in place of onResponse.
func (c *Client) trackClear(p codec.Payload, onResponse responseHandler) responseHandler {
	args, _ := codec.ReadPayload(c.cfg.Serializer, p)
	if len(args) == 0 {
		return onResponse
	}
	topic, _ := args[0].(string)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.publications.recordClear(topic)

	return func(m *codec.Message, err error) bool {
		// After any other error, the clear may have taken effect.
		switch URIOf(err) {
		case wamp.ErrNotAuthorized, wamp.ErrAuthorizationFailed, wamp.ErrUnavailable:
			c.mu.Lock()
			delete(c.publications.cleared.lastOnceSeqs, topic)
			c.mu.Unlock()
		}
		return onResponse(m, err)
	}
}

func (q *publicationQueue) recordClear(topic string) {
	cleared := &q.cleared
	if cleared.lastOnceSeqs == nil {
		cleared.lastOnceSeqs = map[string]uint64{}
	}
	cleared.lastOnceSeqs[topic] = q.LastOnceSeq()

	cleared.clearCount++
	if cleared.clearCount%clearsPerSweep != 0 {
		return
	}

	isNeeded := map[string]bool{}
	for pub := range q.Repeatable {
		if pub.options.Retain {
			isNeeded[pub.topic] = true
		}
	}
	maps.DeleteFunc(cleared.lastOnceSeqs, func(topic string, _ uint64) bool { return !isNeeded[topic] })
}

// optionsOf returns the options with which a publication is sent under the number onceSeq.
func (q *publicationQueue) optionsOf(pub *publication, onceSeq uint64) *codec.PublishOptions {
	if !pub.options.Retain || onceSeq == 0 || onceSeq > q.cleared.lastOnceSeqs[pub.topic] {
		return pub.options
	}

	options := *pub.options
	options.Retain = false
	options.RetainRequired = false
	options.RetainForMillis = 0
	return &options
}
