package bench

import (
	"context"
	"testing"
	"testing/synctest"

	"kleeblatt/internal/wamp/codec"
)

// discardingSession accepts messages and sends them nowhere.
type discardingSession struct{ Session }

func (discardingSession) Encode(text string) codec.Payload { return codec.Payload{Raw: []byte(text)} }
func (discardingSession) Held() int                        { return 0 }
func (discardingSession) Flush() error                     { return nil }

func TestRunWaitsForMessageThatIsBeingSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{
			Flow: RPC, InFlight: 1, PayloadBytes: stampBytes,
			Dial: func(context.Context, string) (Session, error) { return discardingSession{}, nil },
		}
		cfg.Client.URLs = []string{"unused"}
		r, err := newRun(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		s, err := r.newSender(t.Context(), 0, "app.echo", 1)
		if err != nil {
			t.Fatal(err)
		}

		release := make(chan struct{})
		s.send = func(codec.Payload) error {
			<-release
			r.receivedCount.Add(1)
			return nil
		}
		r.startSenders([]*sender{s})
		synctest.Wait()

		r.stopSenders(nil)
		receivedAtEnd := make(chan uint64)
		go func() {
			r.warmUpAndMeasure(func() bool { return r.receivedCount.Load() >= r.sentCount.Load() })
			receivedAtEnd <- r.receivedCount.Load()
		}()
		synctest.Wait()
		close(release)

		if received := <-receivedAtEnd; received != 1 {
			t.Errorf("the run ended after %d responses, want 1", received)
		}
	})
}
