package goadapter

import (
	"errors"
	"path/filepath"

	"kleeblatt/transport/client/outbox"
)

// An outboxTarget is an open outbox.
type outboxTarget struct {
	outbox          *outbox.Outbox
	commandSequence taskSequence
}

func (s *session) openOutbox(c *command) error {
	opened, err := outbox.Open(s.client, filepath.Join(c.Dir, "outbox.db"), outbox.Options{
		Procedure: c.Procedure, User: c.User, Anonymous: c.Anonymous, MaxBytes: c.MaxBytes, Ordered: c.Ordered,
		OnError: func(err error) { s.emitEvent(c.ID, "error", describeError(err)) },
	})
	if err == nil {
		s.addTarget(c.ID, &outboxTarget{outbox: opened})
	}
	return err
}

func (t *outboxTarget) startCommand(c *command) task {
	return t.commandSequence.enqueue(func() (fields, error) {
		switch c.Op {
		case "send":
			_, err := t.outbox.Send(importValue(c.Value))
			return nil, err
		case "backlog":
			failing, failingErr := t.outbox.Failing()
			rejected, rejectedErr := t.outbox.Rejected()
			backlog := fields{
				"pending":  t.outbox.Status().Pending,
				"failing":  exportRecords(failing),
				"rejected": exportRecords(rejected),
			}
			return backlog, errors.Join(failingErr, rejectedErr)
		case "retry":
			return nil, t.outbox.Retry(c.Key)
		case "remove":
			return nil, t.outbox.Remove(c.Key)
		case "close":
			return nil, t.outbox.Close()
		}
		return unknownOp(c)()
	})
}

func exportRecords(records []outbox.Record) []fields {
	list := []fields{}
	for _, r := range records {
		list = append(list, fields{"key": r.Key, "value": exportFirstArg(r.Values)})
	}
	return list
}
