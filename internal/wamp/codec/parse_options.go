package codec

import (
	"bytes"
	"math/bits"

	"kleeblatt/internal/wamp"
)

// optionNames holds the option keys in the order of their Opt bits; optionBitOf maps a key back to
// its bit. Keys that start with x_ are extensions of this router, force_reregister comes from the
// Crossbar router, and the others come from the specification.
var optionNames = [...]string{
	"acknowledge", "exclude_me", "disclose_me", "exclude", "eligible", "exclude_authid", "exclude_authrole",
	"eligible_authid", "eligible_authrole", "retain", "get_retained", "match", "invoke", "mode", "receive_progress",
	"progress", "timeout", "disclose_caller", "forward_timeout", "concurrency", "reason", "topic", "procedure",
	"caller",
	"publisher", wamp.OptionBarrier, "message", "ppt_scheme", "retained", "subscription", "registration",
	"publisher_authid", "publisher_authrole", "caller_authid", "caller_authrole", "runmode", "rkey", "force_reregister",
	wamp.OptionKeep, wamp.OptionNewest, wamp.OptionPresence, wamp.OptionOwner, wamp.OptionOnce, wamp.OptionAfter,
	wamp.OptionRetainRequired,
	wamp.OptionRetainFor, wamp.OptionVolatile,
	wamp.OptionShard, wamp.OptionLateResponse, wamp.OptionTimeout, wamp.OptionRotate,
	wamp.OptionCorrections, wamp.DetailCorrection, wamp.DetailVersion, wamp.DetailOriginal, wamp.DetailCleared,
	wamp.OptionMissing, wamp.OptionEarly, wamp.OptionRepeat, wamp.OptionFallback,
}

// MaxMissingTopics is the maximum length of the option x_missing.
const MaxMissingTopics = 256

// String returns the name of the option that the lowest set bit of o stands for.
func (o Opt) String() string {
	if i := bits.TrailingZeros64(uint64(o)); i < len(optionNames) {
		return optionNames[i]
	}
	return "no option"
}

// optionBitOf returns the bit of a key, or 0 if the key is unknown. It uses a switch, which the
// compiler turns into a search by length that needs no hashing.
func optionBitOf(key []byte) Opt {
	switch string(key) {
	case "acknowledge":
		return OptAcknowledge
	case "exclude_me":
		return OptExcludeMe
	case "disclose_me":
		return OptDiscloseMe
	case "exclude":
		return OptExclude
	case "eligible":
		return OptEligible
	case "exclude_authid":
		return OptExcludeAuthID
	case "exclude_authrole":
		return OptExcludeAuthRole
	case "eligible_authid":
		return OptEligibleAuthID
	case "eligible_authrole":
		return OptEligibleAuthRole
	case "retain":
		return OptRetain
	case "get_retained":
		return OptGetRetained
	case "match":
		return OptMatch
	case "invoke":
		return OptInvoke
	case "mode":
		return OptMode
	case "receive_progress":
		return OptReceiveProgress
	case "progress":
		return OptProgress
	case "timeout":
		return OptTimeout
	case "disclose_caller":
		return OptDiscloseCaller
	case "forward_timeout":
		return OptForwardTimeout
	case "concurrency":
		return OptConcurrency
	case "reason":
		return OptReason
	case "topic":
		return OptTopic
	case "procedure":
		return OptProcedure
	case "caller":
		return OptCaller
	case "publisher":
		return OptPublisher
	case wamp.OptionBarrier:
		return OptBarrier
	case "message":
		return OptMessage
	case "ppt_scheme":
		return OptPPTScheme
	case "retained":
		return OptRetained
	case "subscription":
		return OptSubscription
	case "registration":
		return OptRegistration
	case "publisher_authid":
		return OptPublisherAuthID
	case "publisher_authrole":
		return OptPublisherAuthRole
	case "caller_authid":
		return OptCallerAuthID
	case "caller_authrole":
		return OptCallerAuthRole
	case "runmode":
		return OptRunMode
	case "rkey":
		return OptRKey
	case "force_reregister":
		return OptForceReregister
	case wamp.OptionKeep:
		return OptKeep
	case wamp.OptionOnce:
		return OptOnce
	case wamp.OptionAfter:
		return OptAfter
	case wamp.OptionRetainRequired:
		return OptRetainRequired
	case wamp.OptionRetainFor:
		return OptRetainFor
	case wamp.OptionVolatile:
		return OptVolatile
	case wamp.OptionRepeat:
		return OptRepeat
	case wamp.OptionFallback:
		return OptFallback
	case wamp.OptionNewest:
		return OptNewest
	case wamp.OptionPresence:
		return OptPresence
	case wamp.OptionOwner:
		return OptOwner
	case wamp.OptionShard:
		return OptShard
	case wamp.OptionLateResponse:
		return OptLateResponse
	case wamp.OptionEarly:
		return OptEarly
	case wamp.OptionCorrections:
		return OptCorrections
	case wamp.DetailCorrection:
		return OptCorrection
	case wamp.DetailVersion:
		return OptVersion
	case wamp.DetailOriginal:
		return OptOriginal
	case wamp.DetailCleared:
		return OptCleared
	case wamp.OptionMissing:
		return OptMissing
	case wamp.OptionTimeout:
		return OptTimedOut
	case wamp.OptionRotate:
		return OptRotate
	}
	return 0
}

// IsOption reports whether key is an option that the router either interprets in messages of type
// t, or passes through to their receiver.
func IsOption(t wamp.MessageType, key string) bool {
	allowed := messageGrammars[t].allowedOptions
	return optionBitOf([]byte(key))&allowed != 0 || (allowed&OptPPTScheme != 0 && isPassthroughKey([]byte(key)))
}

// readOptionsDict reads an Options or Details dict. It decodes the options that are in the set
// allowed into o, and only validates the others. If the message type supports payload passthru
// mode, it also collects the passthrough options in pass.
func (p *Parser) readOptionsDict(o *Options, pass *Passthrough, allowed Opt) {
	c := &p.reader

	// Fast path for an empty dict, which most messages have.
	if c.serializer == wamp.MsgPack && c.offset < len(c.input) && c.input[c.offset] == 0x80 {
		c.offset++
		return
	}

	it := c.beginDict()
	for c.ok() && c.nextEntry(&it) {
		start := c.offset
		key := c.readKey()
		if !c.ok() {
			return
		}

		opt := optionBitOf(key) & allowed
		if opt == 0 {
			p.recordUniqueKey(0, key)
			if c.ok() {
				c.validateAndSkipValue(1)
			}
			if c.ok() && allowed&OptPPTScheme != 0 && isPassthroughKey(key) {
				p.addPassthrough(start, pass)
			}
			continue
		}

		if o.Has&opt != 0 {
			c.fail(reasonDuplicateKey)
		} else if c.skipNull() {
			p.recordUniqueKey(0, key)
			if !c.ok() {
				return
			}
			continue
		} else {
			p.readOptionValue(o, opt)
			if opt == OptPPTScheme && c.ok() {
				p.addPassthrough(start, pass)
			}
		}

		if !c.ok() {
			p.failedOptionKey = opt.String()
			return
		}
		o.Has |= opt
	}
}

// recordUniqueKey records a key of the current dict, and fails if the key is a duplicate or the
// dict has too many keys. stackBase is the index in Parser.seenKeys of that dict's first key.
func (p *Parser) recordUniqueKey(stackBase int, key []byte) {
	for _, k := range p.seenKeys[stackBase:] {
		if bytes.Equal(k, key) {
			p.reader.fail(reasonDuplicateKey)
			return
		}
	}

	if len(p.seenKeys)-stackBase >= MaxOptionKeys {
		p.reader.fail(reasonTooManyKeys)
		return
	}
	p.seenKeys = append(p.seenKeys, key)
}

// readOptionValue reads the value of one option.
func (p *Parser) readOptionValue(o *Options, opt Opt) {
	c := &p.reader
	switch opt {
	case OptAcknowledge:
		o.Acknowledge = c.readBool()
	case OptExcludeMe:
		o.ExcludeMe = c.readBool()
	case OptDiscloseMe:
		o.DiscloseMe = c.readBool()
	case OptRetain:
		o.Retain = c.readBool()
	case OptRetainRequired:
		o.RetainRequired = c.readBool()
	case OptRetainFor:
		o.RetainFor = c.readUint()
	case OptVolatile:
		o.Volatile = c.readIsTrue()
	case OptRepeat:
		o.Repeat = c.readUint()
	case OptFallback:
		o.Fallback = c.readIsTrue()
	case OptGetRetained:
		o.GetRetained = c.readBool()
	case OptRetained:
		o.Retained = c.readBool()
	case OptReceiveProgress:
		o.ReceiveProgress = c.readBool()
	case OptProgress:
		o.Progress = c.readBool()
	case OptDiscloseCaller:
		o.DiscloseCaller = c.readBool()
	case OptForwardTimeout:
		o.ForwardTimeout = c.readBool()
	case OptForceReregister:
		o.ForceReregister = c.readBool()
	case OptPresence:
		c.validateAndSkipValue(1)
	case OptKeep:
		o.Keep = c.readBool()
	case OptEarly:
		o.Early = c.readIsTrue()
	case OptCorrections:
		o.Corrections = c.readIsTrue()
	case OptCorrection:
		o.Correction = c.readIsTrue()
	case OptCleared:
		o.Cleared = c.readIsTrue()
	case OptLateResponse:
		o.LateResponse = c.readIsTrue()
	case OptTimedOut:
		o.TimedOut = c.readIsTrue()
	case OptRotate:
		o.Rotate = c.readIsTrue()

	case OptMatch:
		o.Match = c.readText()
	case OptInvoke:
		o.Invoke = c.readText()
	case OptMode:
		o.Mode = c.readText()
	case OptReason:
		o.Reason = c.readText()
	case OptTopic:
		o.Topic = c.readText()
	case OptProcedure:
		o.Procedure = c.readText()
	case OptMessage:
		o.Msg = c.readText()
	case OptPPTScheme:
		o.PPTScheme = c.readText()
	case OptPublisherAuthID:
		o.PublisherAuthID = c.readText()
	case OptPublisherAuthRole:
		o.PublisherAuthRole = c.readText()
	case OptCallerAuthID:
		o.CallerAuthID = c.readText()
	case OptCallerAuthRole:
		o.CallerAuthRole = c.readText()

	case OptOwner:
		o.Owner = c.readText()
	case OptAfter:
		o.After = c.readText()
	case OptOnce:
		o.Sequence, o.OnceNumber = c.readOnceOption()

	case OptRunMode:
		o.RunMode = c.readText()
	case OptRKey:
		o.RKey = c.readRoutingKeyHash()
	case OptShard:
		o.Shard = c.readText()

	case OptTimeout:
		o.Timeout = c.readUint()
	case OptConcurrency:
		o.Concurrency = c.readUint()
	case OptBarrier:
		o.Barrier = c.readUint()
	case OptNewest:
		o.Newest = c.readUint()
	case OptVersion:
		o.Version = c.readIDOrZero()
	case OptOriginal:
		o.Original = c.readIDOrZero()
	case OptCaller:
		o.Caller = c.readID()
	case OptPublisher:
		o.Publisher = c.readID()
	case OptSubscription:
		o.Subscription = c.readID()
	case OptRegistration:
		o.Registration = c.readID()

	case OptExclude:
		o.Exclude = p.readIDList()
	case OptEligible:
		o.Eligible = p.readIDList()
	case OptExcludeAuthID:
		o.ExcludeAuthID = p.readTextList(MaxFilterEntries)
	case OptExcludeAuthRole:
		o.ExcludeAuthRole = p.readTextList(MaxFilterEntries)
	case OptEligibleAuthID:
		o.EligibleAuthID = p.readTextList(MaxFilterEntries)
	case OptEligibleAuthRole:
		o.EligibleAuthRole = p.readTextList(MaxFilterEntries)
	case OptMissing:
		o.Missing = p.readTextList(MaxMissingTopics)
	}
}

// readIDOrZero reads a value of any type, and returns it if it is an id. It is for details that
// another router may use in another way.
func (r *valueReader) readIDOrZero() uint64 {
	probe := *r
	r.validateAndSkipValue(1)
	if id := probe.readID(); probe.ok() {
		return id
	}
	return 0
}

// readIsTrue reads a value of any type, and reports whether it is true. It is for options that
// earlier releases ignore, so that a message that they accept stays valid.
func (r *valueReader) readIsTrue() bool {
	probe := *r
	r.validateAndSkipValue(1)
	return r.ok() && probe.readBool() && probe.ok()
}

// reasonInvalidOnceOption is the parse error for a value of the option x_once that is not a
// [sequence, number] pair.
const reasonInvalidOnceOption = "[stream name, number] expected"

// readOnceOption reads the value of the option x_once, which is the list [sequence name, sequence
// number]. The name is a string or binary data.
func (r *valueReader) readOnceOption() (sequence []byte, n uint64) {
	it := r.beginList()
	if r.ok() && r.nextEntry(&it) {
		if at := r.offset; r.serializer != wamp.JSON && r.nextMayBeBinary() {
			r.validateAndSkipValue(1)
			sequence = r.input[at:r.offset]
		} else {
			sequence = r.readText()
		}
		if r.ok() && r.nextEntry(&it) {
			n = r.readUint()
			if r.ok() && !r.nextEntry(&it) {
				return sequence, n
			}
		}
	}

	r.fail(reasonInvalidOnceOption)
	return nil, 0
}

// readIDList reads a list of ids.
func (p *Parser) readIDList() []uint64 {
	c := &p.reader
	start := len(p.idListScratch)
	for it := c.beginList(); c.ok() && c.nextEntry(&it); {
		if len(p.idListScratch)-start >= MaxFilterEntries {
			c.fail(reasonTooManyItems)
			break
		}
		p.idListScratch = append(p.idListScratch, c.readID())
	}
	return p.idListScratch[start:len(p.idListScratch):len(p.idListScratch)]
}

// readTextList reads a list of at most limit strings.
func (p *Parser) readTextList(limit int) [][]byte {
	c := &p.reader
	start := len(p.textListScratch)
	for it := c.beginList(); c.ok() && c.nextEntry(&it); {
		if len(p.textListScratch)-start >= limit {
			c.fail(reasonTooManyItems)
			break
		}
		p.textListScratch = append(p.textListScratch, c.readText())
	}
	return p.textListScratch[start:len(p.textListScratch):len(p.textListScratch)]
}
