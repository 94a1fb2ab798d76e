package codec

import "kleeblatt/internal/wamp"

// AppendSubscribePresence appends a SUBSCRIBE that joins a topic's presence list. The option
// x_presence carries state, which is the member's presence state as a dict encoded in s, or nil.
// The option x_member carries memberToken and joinCount, and x_order carries stateSequenceNumber.
func AppendSubscribePresence(
	dst []byte,
	s wamp.Serializer,
	req uint64,
	topic string,
	state EncodedValue,
	memberToken string,
	joinCount, stateOrder uint64,
) []byte {
	options := Dict{
		{Key: wamp.OptionPresence, Value: true},
		{Key: wamp.OptionComplete, Value: true},
		{Key: wamp.OptionMember, Value: []any{memberToken, joinCount}},
		{Key: wamp.OptionOrder, Value: stateOrder},
	}
	if state != nil {
		options[0].Value = state
	}

	dst = appendAny(appendUint(openMessage(dst, s, 4, wamp.Subscribe), s, req), s, options)
	return closeList(appendText(dst, s, topic), s)
}
