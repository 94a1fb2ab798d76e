package wamp

// The router's topics and procedures that concern only the session that uses them.
const (
	TopicPosition   = "kleeblatt.session.on_position"
	TopicLarge      = "kleeblatt.session.on_large"
	TopicDrain      = "kleeblatt.node.on_drain"
	ProcedureResume = "kleeblatt.session.resume"
	ProcedureFlush  = "kleeblatt.session.flush"
)
