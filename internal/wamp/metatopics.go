package wamp

// MetaTopics lists the topics of the meta events that patterns match. It lacks TopicPosition and
// TopicLarge, whose events only an exact subscription receives.
var MetaTopics = [...]string{
	TopicSessionJoin, TopicSessionLeave,
	TopicUserOnline, TopicUserOffline,
	TopicSubscriptionCreate, TopicSubscribe, TopicUnsubscribe, TopicSubscriptionDelete,
	TopicRegistrationCreate, TopicRegister, TopicUnregister, TopicRegistrationDelete, TopicConflict,
	TopicDrain, TopicNodeUp, TopicNodeDown, TopicPartition, TopicHeal, TopicLinkGap,
}
