package codec

import "kleeblatt/internal/wamp"

// AppendMessage appends a message that was parsed in serializer s, usually with other ids. It
// copies m.Dict and m.Payload, and ignores m.Options and m.Pass. A missing dict is written as an
// empty one, unless it is optional.
func AppendMessage(dst []byte, s wamp.Serializer, m *Message) []byte {
	elements := messageGrammars[m.Type].elements
	if last := len(elements) - 1; elements[last] == elementOptionalDict && len(m.Dict) == 0 {
		elements = elements[:last]
	}

	dst = openMessage(dst, s, 1+len(elements)+int(m.Payload.N), m.Type)
	for _, element := range elements {
		switch element {
		case elementRequestID, elementRequestIDOrZero:
			dst = appendUint(dst, s, m.Request)
		case elementSecondID:
			dst = appendUint(dst, s, m.ID)
		case elementRequestType:
			dst = appendUint(dst, s, uint64(m.RequestType))
		case elementURI, elementRealm:
			dst = appendText(dst, s, m.URI)
		case elementDict, elementOptionalDict:
			dst = appendEncodedDict(dst, s, m.Dict)
		}
	}
	return closeList(appendPayload(dst, s, m.Payload), s)
}

func appendEncodedDict(dst []byte, s wamp.Serializer, dict []byte) []byte {
	if len(dict) == 0 {
		return appendEmptyDict(dst, s)
	}
	return appendPayload(dst, s, Payload{N: 1, Raw: dict})
}
