package codec

import (
	"kleeblatt/internal/wamp"
)

// element is what may stand at a place of a message's list, behind the type.
type element uint8

const (
	elRequest     element = iota + 1 // id, into Message.Request
	elRequestZero                    // the same, or 0: the message speaks of no request
	elID                             // id, into Message.ID
	elRequestType                    // type of the failed request
	elURI                            // text, into Message.URI
	elDict                           // options or details
	elMaybeDict                      // the same; may be missing at the end
)

var elementNames = [...]string{
	elRequest: "id", elRequestZero: "id", elID: "second id", elRequestType: "request type",
	elURI: "URI", elDict: "options", elMaybeDict: "options",
}

// form is the grammar of one message type (basic/messages.md).
type form struct {
	elements []element
	payload  bool // Arguments and ArgumentsKw may follow
	options  Opt  // the keys that the type defines
}

const (
	optIdentity = OptPublisher | OptPublisherAuthID | OptPublisherAuthRole
	optCaller   = OptCaller | OptCallerAuthID | OptCallerAuthRole
)

var forms = [wamp.Yield + 1]form{
	wamp.Hello:        {elements: []element{elURI, elDict}},
	wamp.Welcome:      {elements: []element{elRequest, elDict}},
	wamp.Abort:        {elements: []element{elDict, elURI}, payload: true, options: OptMessage},
	wamp.Challenge:    {elements: []element{elURI, elDict}},
	wamp.Authenticate: {elements: []element{elURI, elDict}},
	wamp.Goodbye:      {elements: []element{elDict, elURI}, options: OptMessage},
	wamp.Error:        {elements: []element{elRequestType, elRequest, elDict, elURI}, payload: true, options: OptPPTScheme},

	wamp.Publish: {elements: []element{elRequest, elDict, elURI}, payload: true,
		options: OptAcknowledge | OptExcludeMe | OptDiscloseMe | OptFilters | OptRetain | OptPPTScheme | OptOnce | OptAfter | OptRetainRequired | OptRetainFor},
	wamp.Published:    {elements: []element{elRequest, elID, elMaybeDict}},
	wamp.Subscribe:    {elements: []element{elRequest, elDict, elURI}, options: OptMatch | OptGetRetained | OptBarrier | OptKeep | OptNewest | OptPresence},
	wamp.Subscribed:   {elements: []element{elRequest, elID}},
	wamp.Unsubscribe:  {elements: []element{elRequest, elID, elMaybeDict}},
	wamp.Unsubscribed: {elements: []element{elRequestZero, elMaybeDict}, options: OptSubscription | OptReason},
	wamp.Event: {elements: []element{elRequest, elID, elDict}, payload: true,
		options: OptTopic | optIdentity | OptRetained | OptPPTScheme},

	wamp.Call: {elements: []element{elRequest, elDict, elURI}, payload: true,
		options: OptReceiveProgress | OptProgress | OptTimeout | OptDiscloseMe | OptPPTScheme | OptRunMode | OptRKey},
	wamp.Cancel: {elements: []element{elRequest, elDict}, options: OptMode},
	wamp.Result: {elements: []element{elRequest, elDict}, payload: true, options: OptProgress | OptPPTScheme},
	wamp.Register: {elements: []element{elRequest, elDict, elURI},
		options: OptMatch | OptInvoke | OptConcurrency | OptDiscloseCaller | OptForwardTimeout | OptBarrier | OptForceReregister | OptOwner | OptShard},
	wamp.Registered:   {elements: []element{elRequest, elID}},
	wamp.Unregister:   {elements: []element{elRequest, elID, elMaybeDict}},
	wamp.Unregistered: {elements: []element{elRequestZero, elMaybeDict}, options: OptRegistration | OptReason},
	wamp.Invocation: {elements: []element{elRequest, elID, elDict}, payload: true,
		options: OptProcedure | optCaller | OptReceiveProgress | OptProgress | OptTimeout | OptPPTScheme},
	wamp.Interrupt: {elements: []element{elRequest, elDict}, options: OptMode | OptReason},
	wamp.Yield:     {elements: []element{elRequest, elDict}, payload: true, options: OptProgress | OptPPTScheme},
}

// Parser reads messages. It holds scratch memory only; the zero value is ready. One worker owns it: no
// concurrent use.
type Parser struct {
	c       cursor
	ids     []uint64 // entries of filter lists
	texts   [][]byte
	keys    [][]byte // keys that the router does not know, of the dicts around here
	passed  []byte   // options that pass through
	mended  []byte   // a message that has got other text
	culprit string   // the option that failed

	used      bool // something of all this is to be forgotten
	inPayload bool // the payload failed
	keyed     bool // keyword arguments had other keys than text
	nulled    bool // NaN or Infinity stood in JSON
}

// Parse reads the one message that frame holds. frame is not changed; what m receives aliases it or p's
// scratch memory and lives until p's next Parse. The payload is walked. Every failure is a *SyntaxError, and
// then m holds nothing to rely on; where the message alone is at fault (SyntaxError.Alone), what stands ahead
// of that.
func (p *Parser) Parse(s wamp.Serializer, frame []byte, m *Message) error {
	if p.used {
		p.forget()
	}
	if m.Options.Has != 0 {
		m.Options = Options{}
	}
	if s == wamp.MsgPack && m.brief(frame) {
		return nil
	}
	err := p.grammar(s, frame, m)
	switch {
	case err == nil:
	case s == wamp.JSON:
		return p.withNulls(frame, m, err)
	case p.c.why == whyUTF8 || p.c.why == whyKey:
		return p.mend(s, frame, m, err)
	}
	return err
}

// mend reads two kinds of messages that break the rules. JavaScript's encoders write half a surrogate pair
// when text was cut in the middle of an emoji: it is read as U+FFFD. Keyword arguments may have keys that are
// not text: they are read as text. err is what was wrong.
func (p *Parser) mend(s wamp.Serializer, frame []byte, m *Message, err error) error {
	var keyed, whole bool
	grown := 0
	for err != nil {
		switch {
		case p.c.why == whyUTF8 && !whole:
			p.forget()
			p.mended = append(p.mended, frame...)
			if !mendHalves(s, p.mended) {
				return err
			}
			frame, whole = p.mended, true
		case p.c.why == whyKey && p.inPayload && !keyed:
			better, syntax := textKeys(s, frame, m)
			if syntax != nil && syntax.Reason == whyUTF8 && !whole {
				p.c.why = whyUTF8
				continue
			} else if syntax != nil {
				return syntax
			}
			p.forget()
			frame, keyed, grown = better, true, len(better)-len(frame)
		default:
			return err
		}
		m.Options = Options{}
		err = p.grammar(s, frame, m)
		if e, ok := err.(*SyntaxError); ok { // it tells of the message as it came
			e.Offset = max(e.Offset-grown, 0)
		}
	}
	p.keyed = keyed
	return nil
}

// Strictly is nil if the message that p has read last, and its details, are what strict realms take: each
// empty list is a list, each empty dict a dict, each key of a keyword argument text, and each number of JSON
// one that JSON knows.
func (p *Parser) Strictly(t wamp.MessageType) error {
	switch {
	case p.keyed:
		return &SyntaxError{Type: t, Where: "ArgumentsKw", Reason: whyKey + " (this realm is strict)", Offset: p.c.i}
	case p.nulled:
		return &SyntaxError{Type: t, Reason: whyNaN, Offset: p.c.i}
	case p.c.loose:
		return &SyntaxError{Type: t, Reason: whyLoose, Offset: p.c.i}
	}
	return nil
}

// grammar reads a message of any type and serializer into m, whose options are empty.
func (p *Parser) grammar(s wamp.Serializer, frame []byte, m *Message) error {
	p.used = true
	m.Type, m.RequestType, m.Request, m.ID = 0, 0, 0, 0
	m.URI, m.Dict, m.Payload, m.Pass = nil, nil, Payload{}, Pass{}

	c := &p.c
	c.start(s, frame)
	if s == wamp.JSON {
		c.i = jsonSpace(frame, 0)
	}
	it := c.list()
	if !c.ok() {
		return p.failed(0, "")
	}
	if !c.next(&it) {
		c.fail(whyFew)
		return p.failed(0, "")
	}
	t := c.uint()
	if !c.ok() {
		return p.failed(0, "message type")
	}
	if t >= uint64(len(forms)) || forms[t].elements == nil {
		c.fail(whyType)
		return p.failed(wamp.MessageType(min(t, 1<<16-1)), "")
	}
	m.Type = wamp.MessageType(t)
	f := &forms[t]
	for _, el := range f.elements {
		if !c.next(&it) {
			if el == elMaybeDict && c.ok() {
				break
			}
			c.fail(whyFew)
			return p.failed(m.Type, "")
		}
		switch el {
		case elRequest:
			m.Request = c.id()
		case elRequestZero:
			if m.Request = c.uint(); m.Request > wamp.MaxID {
				c.fail(whyID)
			}
		case elID:
			m.ID = c.id()
		case elRequestType:
			t := c.uint()
			if t > 1<<16-1 {
				c.fail(whyType)
			}
			m.RequestType = wamp.MessageType(t)
		case elURI:
			m.URI = c.text()
		case elDict, elMaybeDict:
			start := c.i
			p.options(&m.Options, &m.Pass, f.options)
			m.Dict = c.b[start:c.i:c.i]
		}
		if !c.ok() {
			return p.failed(m.Type, elementName(m.Type, el))
		}
	}
	if f.payload {
		c.payload(&it, &m.Payload)
		if !c.ok() {
			p.inPayload = true
			return p.failed(m.Type, "payload")
		}
	}
	if c.next(&it) {
		c.fail(whyMany)
	}
	c.end(whyTrailing)
	// 0 is for revocations, which name what they revoke
	if m.Request == 0 && m.Dict == nil && f.elements[0] == elRequestZero {
		c.fail(whyID)
	}
	if !c.ok() {
		return p.failed(m.Type, "")
	}
	return nil
}

// forget empties the scratch memory, and drops what one huge message has left of it.
func (p *Parser) forget() {
	if cap(p.c.scratch) > scratchKeepMax {
		p.c.scratch = nil
	}
	if cap(p.ids) > scratchKeepMax/8 {
		p.ids = nil
	}
	if cap(p.texts) > scratchKeepMax/24 {
		p.texts = nil
	}
	if cap(p.mended) > scratchKeepMax {
		p.mended = nil
	}
	p.used, p.c.loose, p.keyed, p.nulled, p.inPayload, p.mended = false, false, false, false, false, p.mended[:0]
	p.c.scratch, p.ids, p.texts, p.keys, p.passed = p.c.scratch[:0], p.ids[:0], p.texts[:0], p.keys[:0], p.passed[:0]
	p.culprit = ""
}
