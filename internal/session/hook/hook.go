package hook

// Kind distinguishes publications, calls and testaments.
type Kind uint8

// The kinds of messages that hooks see.
const (
	Publish Kind = iota + 1
	Call
	Testament
)

// Message is a client's message that the router has validated and authorized. Its bytes are valid
// until the hook returns, and must not be modified.
//
// A progressive call has one Message for each CALL. A testament is evaluated when the session adds
// it, in the form of the PUBLISH that it will become.
type Message struct {
	Kind    Kind
	Session uint64 // the sender's session id
	Realm   string
	AuthID  string
	Role    string
	URI     []byte // the topic or procedure
	// Options is the MessagePack map of options that the client sent. It is empty if the client
	// sent no options.
	Options []byte
	// Payload is empty, or the MessagePack array of arguments, optionally followed by the map of
	// keyword arguments. In payload passthru mode it is one binary value, and Options may specify
	// its encoding (ppt_scheme). No map in the payload has a duplicate key: the router refuses such
	// a message, because its receivers might read a different value than the hook.
	Payload []byte
	// Now is the time of the current loop iteration, in Unix milliseconds.
	Now int64
}

// Action specifies how the router treats a message.
type Action uint8

// These are the actions that a hook can request. Pass is the zero value: the router handles the
// message as if there were no hook.
const (
	Pass Action = iota
	// Refuse rejects the message. The client receives an ERROR with the URI in Verdict.Error and
	// the text in Verdict.Text.
	Refuse
	// Drop discards the message. The client gets the same response as if there were no receivers:
	// PUBLISHED if it requested an acknowledgement, and no_such_procedure for a call.
	Drop
	// Replace routes the message with Verdict.Payload instead of the original payload.
	Replace
)

// Verdict is a hook's decision about one message. Its Payload is valid until the hook is called
// again.
type Verdict struct {
	Action  Action
	Error   string // the error URI that the client receives if Action is Refuse
	Text    string // the error text that the client receives if Action is Refuse
	Payload []byte // the new payload if Action is Replace
	// Failed is true if the hook could not evaluate the message. The Action field then holds the
	// hook's fallback action. The router ends a session whose messages make a hook fail repeatedly.
	Failed bool
}

// Hook evaluates messages. Only one worker calls it, for one message at a time. It must not block.
type Hook interface {
	// Evaluate evaluates m, and returns how the router must treat it.
	Evaluate(m *Message) Verdict
}
