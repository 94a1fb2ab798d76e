package client

import (
	"context"
	"errors"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// holdSubscription subscribes, and again after each refusal that is not final.
func (l *syncLoop[S]) holdSubscription() {
	failures := 0
	hasTriedNewToken := false
	backOff := func() {
		failures++
		select {
		case <-time.After(l.synced.client.engine.SyncBackoff(failures)):
		case <-l.ctx.Done():
		}
	}
	for l.ctx.Err() == nil {
		wasGranted, err := l.follow()
		if wasGranted {
			failures = 0
			hasTriedNewToken = false
		}
		var denial *engine.Error // a revocation is not an ERROR
		switch {
		case errors.Is(err, engine.ErrHandlerStuck):
			backOff()
		case !errors.As(err, &denial) || denial.URI != wamp.ErrNotAuthorized:
			l.stop(err)
		case engine.IsAuthorizerException(denial):
			hasTriedNewToken = false
			l.post(func() { l.suspend(denial) })
			backOff()
		case hasTriedNewToken || l.synced.client.engine.HasFixedToken():
			l.stop(err)
		default:
			hasTriedNewToken = l.tryNewToken(denial, backOff)
		}
	}
}

// tryNewToken returns true when the router has accepted or refused a new token, and false if the
// session or the loop ends first.
func (l *syncLoop[S]) tryNewToken(denial error, backOff func()) bool {
	l.post(func() { l.awaitToken(denial) })
	for l.ctx.Err() == nil {
		err := l.synced.client.engine.RefreshToken(l.ctx)
		if err == nil || err == engine.ErrLost {
			return err == nil
		}
		l.post(func() { l.awaitToken(err) })
		backOff()
	}
	return false
}

// follow subscribes, and returns the cause when the subscription ends.
func (l *syncLoop[S]) follow() (wasGranted bool, err error) {
	ctx, end := context.WithCancelCause(l.ctx)
	defer end(nil)
	options := &engine.SubscribeOptions{
		Keep:  true,
		OnGap: func(g engine.Gap) { l.postWhile(ctx, func() { l.machine.Gap(l.now(), g.Reason, g.Complete) }) },
		OnNotice: func(n engine.Notice) {
			if n.Kind == engine.Revoked {
				end(n.Err)
			} else {
				l.postWhile(ctx, func() { l.onSubscriptionNotice(n) })
			}
		},
	}
	subscription, err := l.synced.client.engine.SubscribeWith(l.ctx, l.synced.topic, options, func(e engine.Event) {
		event := toPublicEvent(&e)
		version, hasVersion := versionOf(event)
		l.post(func() { l.machine.Receive(l.now(), event, version, hasVersion) })
	})
	if err != nil {
		return false, err
	}
	l.postWhile(ctx, l.onSubscribed)
	<-ctx.Done()
	subscription.Unsubscribe(context.Background())
	return true, context.Cause(ctx)
}
