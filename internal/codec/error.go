package codec

import (
	"strconv"

	"kleeblatt/internal/wamp"
)

// SyntaxError is every failure of Parser. Its text suits the ABORT that answers the message.
type SyntaxError struct {
	Type   wamp.MessageType // 0 when the failure came before it was known
	Where  string           // the element, as the specification names it; "" for the frame as a whole
	Reason string
	Came   string // what stood there, for people; "" where that says nothing
	Shape  string // how such a message is written, where it has too few or too many elements
	Offset int    // in the frame, bytes; where reading stopped
}

func (e *SyntaxError) Error() string {
	s := "malformed message"
	if e.Type != 0 {
		s = "malformed " + e.Type.String()
	}
	if e.Where != "" {
		s += ": " + e.Where
	}
	s += ": " + e.Reason
	switch {
	case e.Shape != "":
		s += "; expected " + e.Shape
	case e.Reason == whySameKey:
		s += ": " + e.Came + "; use unique string keys"
	case e.Reason == whyType:
		if e.Where != "" {
			s += ": " + e.Came
		}
	case e.Came != "":
		s += ", got " + e.Came
	}
	return s + " (byte " + strconv.Itoa(e.Offset) + ")"
}

// Deep says that the message nests deeper than DepthMax, and that nothing else was wrong with it that far.
func (e *SyntaxError) Deep() bool { return e.Reason == whyDepth }

// Alone says that the router cannot pass the payload on, and that nothing else was wrong with the message
// that far: an ERROR can answer it, and the session can go on.
func (e *SyntaxError) Alone() bool {
	switch e.Reason {
	case whyDepth, whySameKey, whyKeyInKey, whyReference, whyPassedKey, whyPassedNaN:
		return true
	}
	return false
}

// CarryError is every failure of Transcoder: the payload says something that the other serializer cannot.
type CarryError struct {
	From, To wamp.Serializer
	Where    string // the value, for people: args[0]["name"]; "" where it is the only one
	Reason   string
}

func (e *CarryError) Error() string {
	s := "payload cannot be transcoded from " + e.From.String() + " to " + e.To.String() + ": "
	if e.Where != "" {
		s += e.Where + ": "
	}
	return s + e.Reason
}

// Why reading stopped. Constants, so that the failing path is the only one that pays for its text.
const (
	whyShort     = "unexpected end of input"
	whyReserved  = "reserved byte"
	whyUTF8      = "string is not valid UTF-8"
	whyDepth     = "nested deeper than 512 lists and dicts"
	whyBreak     = "break code outside an indefinite-length item"
	whyChunk     = "chunk of the wrong type in an indefinite-length string"
	whyJSON      = "invalid JSON"
	whyEscape    = "unknown escape in a string"
	whySurrogate = "unpaired surrogate in a string"
	whyControl   = "control character in a string"
	whyNumber    = "malformed number"
	whyComma     = "comma or closing bracket expected"
	whyColon     = "colon expected"

	whyLoose     = "an empty list in place of a dict, or the reverse (this realm is strict)"
	whyUint      = "non-negative integer expected"
	whyID        = "id in [1, 2^53] expected"
	whyText      = "string expected"
	whyBool      = "true or false expected"
	whyList      = "list expected"
	whyDict      = "dict expected"
	whyArgs      = "list or one binary value expected"
	whyAlone     = "a binary payload must be the last element"
	whyKey       = "dict keys must be strings"
	whyPassedKey = "dict keys must be strings, and the router does not convert them in payload passthru mode"
	whyNaN       = "NaN and Infinity are not valid JSON (this realm is strict); send null"
	whyPassedNaN = "NaN and Infinity are not valid JSON, and the router does not convert them in payload passthru mode; send null"
	whyDuplicate = "duplicate key"
	whyManyKeys  = "too many keys"
	whyManyItems = "too many entries"
	whyFew       = "too few elements"
	whyMany      = "too many elements"
	whyType      = "unknown WAMP message type"
	whyTrailing  = "trailing bytes after the message"
)
