package main

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"kleeblatt/transport/client"
)

// busyResponse is how a replica behind NATS, which has no concurrency limit, refuses a request.
const busyResponse = "busy"

type (
	handler func(request string) (response string)
	caller  func(ctx context.Context, request string) (response string, err error)
)

func serveKleeblatt(cfg replicaConfig, handle handler) error {
	ctx := context.Background()
	c, err := client.Dial(ctx, []string{cfg.URL}, nil)
	if err != nil {
		return err
	}

	options := &client.RegisterOptions{Invoke: client.RoundRobin, Concurrency: cfg.Concurrency}
	options.FreeOnCancel = cfg.IsOff
	_, err = c.Register(ctx, cfg.Procedure, options, func(_ context.Context, inv *client.Invocation) (any, error) {
		var request string
		if err := inv.Decode(&request); err != nil {
			return nil, err
		}
		return handle(request), nil
	})
	return err
}

func serveNATS(cfg replicaConfig, handle handler) error {
	c, err := nats.Connect(cfg.URL)
	if err != nil {
		return err
	}

	var running atomic.Int64
	_, err = c.QueueSubscribe(cfg.Procedure, "replicas", func(m *nats.Msg) {
		if cfg.Concurrency > 0 && running.Load() >= int64(cfg.Concurrency) {
			m.Respond([]byte(busyResponse))
			return
		}

		running.Add(1)
		go func() {
			response := handle(string(m.Data))
			running.Add(-1)
			m.Respond([]byte(response))
		}()
	})
	return err
}

// dialCaller connects to the first node. The connection ends with the process.
func dialCaller(ctx context.Context, system *column, procedure string) (caller, error) {
	if system.isNATS {
		return dialNATSCaller(system.urls[0], procedure)
	}

	c, err := client.Dial(ctx, system.urls[:1], nil)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, request string) (response string, err error) {
		result, err := c.Call(ctx, procedure, nil, request)
		if err == nil {
			err = result.Decode(&response)
		}
		return response, err
	}, nil
}

func dialNATSCaller(url, subject string) (caller, error) {
	c, err := nats.Connect(url)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, request string) (string, error) {
		m, err := c.RequestWithContext(ctx, subject, []byte(request))
		if err != nil {
			return "", err
		}
		if string(m.Data) == busyResponse {
			return "", errors.New("the replica is busy")
		}
		return string(m.Data), nil
	}, nil
}
