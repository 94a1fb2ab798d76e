package sim

import (
	core "kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
)

// configureWorker applies the run's parameters to a worker's configuration. Half of the nodes also
// get a hook, like one that a program or plugin would install, because the guarantees must also
// hold with hooks.
func (w *World) configureWorker(c *core.Config) {
	c.OutboxBytes = w.params.outboxBytes
	c.PageBytes = w.params.eventStorePageBytes
	c.StepLimit = w.params.limits.workerStep
	c.BytesBetweenPositions = w.params.limits.bytesBetweenPositions
	c.ReaderBatch = w.params.subscribersPerBatch

	// a low limit, so that some payloads are transcoded outside the event loop
	c.Limits.InlineConversionBytes = largePaddingBytes / 2

	if c.Node[len(c.Node)-1]%2 == 1 {
		c.Hooks = []*hook.Installed{{Name: "copier", Hook: new(payloadCopyHook), Counts: new(hook.Counts)}}
	}
}

// payloadCopyHook is a hook that replaces the payload of every third message with a copy. Clients
// see no difference, but the message takes another path through the node.
type payloadCopyHook struct {
	messageCount int
	payloadCopy  []byte
}

func (c *payloadCopyHook) Evaluate(m *hook.Message) hook.Verdict {
	c.messageCount++
	if c.messageCount%3 != 0 {
		return hook.Verdict{}
	}

	c.payloadCopy = append(c.payloadCopy[:0], m.Payload...)
	return hook.Verdict{Action: hook.Replace, Payload: c.payloadCopy}
}
