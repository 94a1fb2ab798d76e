package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"

	"go.uber.org/goleak"
)

// patience is the timeout for events that must happen. Only a failing test reaches it.
const patience = 30 * time.Second

// TestMain checks for leaked goroutines after all nodes have stopped.
func TestMain(m *testing.M) {
	code := m.Run()
	if code == 0 {
		err := goleak.Find()
		for range 10 { // memberlist's shutdown does not wait for a probe in flight
			if err != nil {
				err = goleak.Find()
			}
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

func contextOf(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// start starts a node on free ports.
func start(t *testing.T, cfg Config) *Node {
	t.Helper()
	n, err := Start(contextOf(t), free(cfg))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return n
}

// free fills in a listener on a free port, and disables gossip and admin unless they are set.
func free(cfg Config) Config {
	if cfg.Listen == nil {
		cfg.Listen = []string{"ws://127.0.0.1:0/ws"}
	}
	if cfg.Gossip == "" {
		cfg.Gossip = "off"
	}
	if cfg.Admin == "" {
		cfg.Admin = "off"
	}
	return cfg
}

func dial(t *testing.T, cfg client.Config) (*client.Client, error) {
	cfg.NoReconnect = true
	c, err := client.Dial(contextOf(t), cfg)
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

// TestNodesOfOneProcess checks that embedded nodes form a cluster, with both network and in-process
// clients. A drained node sends GOODBYE and leaves, and the other keeps running.
func TestNodesOfOneProcess(t *testing.T) {
	a := start(t, Config{Gossip: "127.0.0.1:0"})
	b := start(t, Config{
		Gossip: "127.0.0.1:0",
		Join:   []string{a.GossipAddr()},
		Listen: []string{"rs://127.0.0.1:0", "ws://127.0.0.1:0/ws"},
	})

	urls := b.URLs()
	if len(urls) != 2 {
		t.Fatalf("the node reports the URLs %v, want one for each of 2 listeners", urls)
	}
	if strings.HasSuffix(urls[0], ":0") {
		t.Errorf("the first URL is %v, want the port that was bound", urls[0])
	}
	if !strings.HasPrefix(urls[1], "ws://127.0.0.1:") {
		t.Errorf("the second URL is %v, want the WebSocket listener's", urls[1])
	}

	subscriber, err := dial(t, client.Config{URLs: a.URLs(), SubscribeBarrierTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan string, 1)
	ctx := contextOf(t)
	if _, err := subscriber.Subscribe(ctx, "com.example.greeting", wamp.Exact, func(e client.Event) {
		got <- e.Payload.String()
	}); err != nil {
		t.Fatal(err)
	}

	publisher, err := dial(t, client.Config{Dial: b.Dial})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := publisher.Publish(ctx, "com.example.greeting", client.Args("hello"),
		&client.PublishOptions{Acknowledge: true}); err != nil {
		t.Fatal(err)
	}

	select {
	case text := <-got:
		if !strings.Contains(text, "hello") {
			t.Errorf("the subscriber received %v, want hello", text)
		}
	case <-ctx.Done():
		t.Fatal("the event did not arrive")
	}

	if err := b.Drain(ctx); err != nil {
		t.Errorf("draining the node failed: %v", err)
	}
	if err := b.Err(); err != nil {
		t.Errorf("the drained node ended with %v, want no error", err)
	}
	<-publisher.Done()

	if err := b.Ready(); !errors.Is(err, ErrNotReady) {
		t.Errorf("Ready on a stopped node returned %v, want ErrNotReady", err)
	}
	if _, err := b.Dial(ctx); err == nil {
		t.Error("a stopped node accepted a connection")
	}

	if err := a.Ready(); err != nil {
		t.Errorf("the remaining node is not ready after the drain: %v", err)
	}
}

// TestConfigErrorsNameKeys checks that errors name the configuration key, the cause and the remedy,
// but no command-line flag.
func TestConfigErrorsNameKeys(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	for _, c := range []struct {
		cfg      Config
		wantText []string
	}{
		{Config{Listen: []string{"http://127.0.0.1:80"}}, []string{"listen: ", "must be ws, "}},
		{Config{Listen: []string{"ws://0.0.0.0:0/ws"}}, []string{"anyone who can reach", "insecure: true"}},
		{Config{Gossip: "0.0.0.0:0"}, []string{"gossip: ", "cluster_key_file: FILE, or allow it with insecure: true"}},
		{Config{YAML: "slow_consumer: drop\nlimit: {outbox: 1MiB}\n"}, []string{"YAML:2: ", "did you mean limits?"}},
		{Config{YAML: "cert: /nowhere.pem"}, []string{"key: FILE"}},
		{Config{File: "/nowhere/node.yaml"}, []string{"/nowhere/node.yaml"}},
		{Config{File: "node.yaml", YAML: "users: []"}, []string{"YAML and File", "use only one of them"}},
		{
			Config{Listen: []string{"ws://" + taken.Addr().String() + "/ws"}},
			[]string{taken.Addr().String(), "choose another with listen"},
		},
		{Config{Admin: taken.Addr().String()}, []string{"admin port", "admin: off"}},
	} {
		n, err := Start(contextOf(t), free(c.cfg))
		if err == nil {
			n.Close()
			t.Errorf("the configuration %+v was accepted, want an error", c.cfg)
			continue
		}

		for _, want := range c.wantText {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("Start returned the error %q, want it to contain %q", err, want)
			}
		}
		if strings.Contains(err.Error(), "--") {
			t.Errorf("Start returned the error %q, want no command-line flag in it", err)
		}
	}
}

// TestReloadUsersFromYAML checks that a program can generate its users, with arbitrary secrets, and
// change them at runtime.
func TestReloadUsersFromYAML(t *testing.T) {
	users := func(secrets map[string]string) Config {
		type user struct {
			AuthID string `json:"authid"`
			Role   string `json:"role"`
			Ticket string `json:"ticket"`
		}
		var all struct {
			Users []user `json:"users"`
		}
		for name, secret := range secrets {
			all.Users = append(all.Users, user{name, "app", secret})
		}

		text, err := json.Marshal(all)
		if err != nil {
			t.Fatal(err)
		}
		return Config{YAML: string(text)}
	}

	secrets := map[string]string{"joe": "it's: {a} #1 “secret” \u2028 \\ \"<&>\" \t日本", "ann": "~", "bob": "no"}
	n := start(t, users(secrets))
	joins := func(name, secret string) bool {
		_, err := dial(t, client.Config{
			Dial:        n.Dial,
			AuthID:      name,
			Credentials: &auth.Credentials{Method: auth.MethodTicket, AuthID: name, Secret: auth.Secret(secret)},
		})
		return err == nil
	}

	for name, secret := range secrets {
		if !joins(name, secret) {
			t.Errorf("%s cannot join with %q", name, secret)
		}
	}

	if err := n.Reload(users(map[string]string{"zoe": "new"})); err != nil {
		t.Fatal(err)
	}
	if !joins("zoe", "new") {
		t.Error("a user that the reload added cannot join")
	}
	if joins("bob", "no") {
		t.Error("a user that the reload removed can still join")
	}

	err := n.Reload(Config{})
	if err == nil {
		t.Fatal("a reload without users succeeded, want an error")
	}
	if strings.HasPrefix(err.Error(), ":") {
		t.Errorf("a reload without users returned %q, want no leading colon", err)
	}
	if !joins("zoe", "new") {
		t.Error("an invalid configuration changed the users")
	}
}

// TestFieldsOverrideConfigFile checks that Config fields override the file, and that the
// environment is ignored.
func TestFieldsOverrideConfigFile(t *testing.T) {
	file := testutil.TempFile(t, "node.yaml", "name: of-the-file\nrealm: [a, b]\nlisten: ws://127.0.0.1:1/ws\n")
	t.Setenv("KLEEBLATT_REALM", "of-the-environment")

	n := start(t, Config{File: file})
	for realm, there := range map[string]bool{"a": true, "b": true, "realm1": false, "of-the-environment": false} {
		if _, err := dial(t, client.Config{Dial: n.Dial, Realm: realm}); (err == nil) != there {
			t.Errorf("joining the realm %v returned %v, want success=%v", realm, err, there)
		}
	}
}

// TestNameConflictStopsNode checks that a node with a duplicate name fails to start with the
// reason, and leaves the original running.
func TestNameConflictStopsNode(t *testing.T) {
	a := start(t, Config{Name: "n1", Gossip: "127.0.0.1:0"})

	_, err := Start(contextOf(t), free(Config{Name: "n1", Gossip: "127.0.0.1:0", Join: []string{a.GossipAddr()}}))
	if err == nil || !strings.Contains(err.Error(), "a different name") {
		t.Errorf("starting a second node of that name returned %v, want the advice to use a different name", err)
	}

	if err := a.Ready(); err != nil {
		t.Errorf("the original node is not ready after the conflict: %v", err)
	}
}

// TestStartEndsWithContext checks that Start stops waiting for its seeds when the context is
// canceled, and returns ErrNotReady with the cause.
func TestStartEndsWithContext(t *testing.T) {
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()

	ctx, cancel := context.WithCancelCause(t.Context())
	time.AfterFunc(100*time.Millisecond, func() { cancel(errors.New("enough")) })

	_, err = Start(ctx, free(Config{Gossip: "127.0.0.1:0", Join: []string{silent.LocalAddr().String()}}))
	if !errors.Is(err, ErrNotReady) {
		t.Errorf("the canceled Start returned %v, want ErrNotReady", err)
	}
	if !strings.HasSuffix(fmt.Sprint(err), "enough") {
		t.Errorf("the canceled Start returned %v, want it to end with the context's cause", err)
	}
}

// TestCanceledDrainStopsNode checks that the node has stopped when a canceled Drain returns.
func TestCanceledDrainStopsNode(t *testing.T) {
	n := start(t, Config{})
	c, err := dial(t, client.Config{Dial: n.Dial})
	if err != nil {
		t.Fatal(err)
	}

	asked := make(chan struct{})
	hang := func(ctx context.Context, _ *client.Invocation) (client.Payload, error) {
		close(asked)
		<-ctx.Done()
		return client.Payload{}, ctx.Err()
	}
	if _, err := c.Register(contextOf(t), "com.example.hang", nil, hang); err != nil {
		t.Fatal(err)
	}

	go c.Call(t.Context(), "com.example.hang", client.Payload{}, nil)
	<-asked

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Drain(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("the canceled Drain returned %v, want context.Canceled", err)
	}
	if !closed(n.Done()) {
		t.Error("the node is still running after the canceled Drain")
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
