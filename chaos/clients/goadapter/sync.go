package goadapter

import (
	"context"
	"errors"
	"slices"

	"kleeblatt/transport/client"
)

func (s *session) sync(c *command) error {
	options := client.SyncOptions[[]any]{
		Refresh: c.Options.Refresh.duration(), Timeout: c.Options.Timeout.duration(),
		Spacing: c.Options.Spacing.duration(),
		Load: func(ctx context.Context) (client.Snapshot[[]any], error) {
			value, err := s.runCallback(ctx, c.ID, "load", fields{}, nil)
			snapshot, _ := value.(map[string]any)
			state, _ := snapshot["state"].([]any)
			version, _ := snapshot["version"].(float64)
			return client.Snapshot[[]any]{State: state, Version: int64(version)}, err
		},
		OnChange: func(view client.SyncView[[]any]) {
			s.emitEvent(c.ID,
				"view", fields{"status": view.Status, "state": view.State, "error": syncErrorOf(view.Err)})
		},
	}
	if c.Apply {
		options.Apply = appendFirstArg
	}
	synced, err := client.Sync(s.ctx, s.client, c.Topic, options)
	if err != nil {
		return err
	}
	s.addTarget(c.ID, operations{"close": func(*command) error {
		synced.Close()
		return nil
	}})
	return nil
}

func appendFirstArg(state []any, e *client.Event) ([]any, error) {
	if e.Len() == 0 {
		return nil, errors.New("the event has no arguments")
	}
	return append(slices.Clip(state), exportFirstArg(e.Values)), nil
}

// syncErrorOf returns the field "error" of a view.
func syncErrorOf(err error) any {
	if err == nil {
		return nil
	}
	if uri := describeError(err)["uri"]; uri != "adapter.error" {
		return uri
	}
	return "application"
}
