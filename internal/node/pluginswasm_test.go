package node

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// passes is a minimal plugin that allows all messages. It has four functions that return constants,
// and two pages of memory.
const passes = "0061736d0100000001230760027f7f006000017e60037f7f7e006000017f60017f017f60017f017e60017f017e021e03026b" +
	"62036c6f670000026b62036e6f770001026b6205636f756e740002030504030405060503010002073605066b625f61626900" +
	"03096b625f6275666665720004076b625f696e697400050a6b625f6d6573736167650006066d656d6f727902000a1c040400" +
	"41010b05004180200b040042000b0a03017f017f017e42000b"

// A thousand reloads that each compile a plugin must not leak memory. The test measures the whole
// process, so it cannot run in parallel.
func TestThousandReloadsLeaveMemoryFlat(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	module, err := hex.DecodeString(passes)
	if err != nil {
		t.Fatal(err)
	}
	path := testutil.TempFile(t, "passes.wasm", string(module))
	config := func(i int) string { return fmt.Sprintf("plugins: [{file: %q, settings: {n: %d}}]", path, i) }
	file := configFile(t, config(0))
	n := run(t, embedderSettings{}, "--workers", "2", "--config", file)
	var heap, mapped [2]uint64
	for i := range 1001 {
		if err := reload(t, n, file, config(i+1)); err != nil {
			t.Fatal(err)
		}
		if i == 100 || i == 1000 { // the first reloads fill pools
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			heap[i/1000], mapped[i/1000] = m.HeapAlloc, mappedOutsideRuntime(&m)
		}
	}
	if c := join(t, n); c.call("com.nobody", 1) == nil || n.Status().Plugins[0].Calls != 1 {
		t.Error("the last plugin was not called")
	}
	// 1 KiB of heap per reload, and less than the smallest mapping per reload
	const maxHeap, maxMapped = 1 << 20, 16 << 20
	if grown := int64(heap[1] - heap[0]); grown > maxHeap {
		t.Errorf("%d reloads have left %d bytes in the heap", 900, grown)
	}
	if grown := int64(mapped[1] - mapped[0]); grown > maxMapped {
		t.Errorf("%d reloads have left %d bytes mapped", 900, grown)
	}
}

// mappedOutsideRuntime returns the accessible memory of the process that the Go runtime has not
// mapped, or 0 without /proc. The virtual size would also count the runtime's reservations, which
// grow in steps of 64 MiB.
func mappedOutsideRuntime(m *runtime.MemStats) (bytes uint64) {
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(maps)) {
		var start, end uint64
		var permissions string
		if _, err := fmt.Sscanf(line, "%x-%x %s", &start, &end, &permissions); err == nil &&
			!strings.HasPrefix(permissions, "---") {
			bytes += end - start
		}
	}
	return bytes - m.Sys
}

const shopAndBank = `
unlisted_roles: allow
users:
  - {authid: anna, role: teller, ticket: t1}
  - {authid: bert, role: manager, ticket: t2}
  - {authid: bank, role: backend, ticket: t3}
plugins:
  - file: plugin/examples/schema/schema.wasm
    uris: [com.shop.order]
    settings:
      com.shop.order: {kwargs: {type: object, required: [item, price], properties: {price: {type: number, minimum: 0}}}}
  - file: plugin/examples/rules/rules.wasm
    uris: [{uri: com.bank., match: prefix}]
    settings:
      rules:
        - {uri: com.bank.transfer, role: teller, where: {amount: {max: 1000}}, allow: true}
        - {uri: com.bank.transfer, role: manager, allow: true}
        - {uri: com.bank.account, where: {"0": {own: true}}, allow: true}
        - {uri: com.bank., allow: false, text: ask a manager}
`

// The two example plugins enforce their rules on every node and with every serializer: orders need
// a price, and a teller can transfer at most 1000.
func TestPluginsInACluster(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3, "--config", configFile(t, shopAndBank))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	as := func(n *Node, s wamp.Serializer, authID, ticket string) *wampclient.Client {
		p := &auth.Credentials{Method: auth.MethodTicket, AuthID: authID, Secret: auth.Secret(ticket)}
		c, err := wampclient.Dial(ctx, wampclient.Config{
			URLs:                    n.URLs(),
			Serializer:              s,
			Credentials:             p,
			NoReconnect:             true,
			SubscribeBarrierTimeout: patience,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	payload := func(args []any, keywords map[string]any) wampclient.Payload {
		p, err := wampclient.NewPayload(args, keywords)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	backend := as(nodes[0], wamp.MsgPack, "bank", "t3")
	orders := make(chan string, 10)
	if _, err := backend.Subscribe(ctx, "com.shop.order", wamp.Exact, func(e wampclient.Event) {
		orders <- e.Payload.String()
	}); err != nil {
		t.Fatal(err)
	}
	for _, procedure := range []string{"com.bank.transfer", "com.bank.account", "com.bank.close"} {
		done := func(context.Context, *wampclient.Invocation) (wampclient.Payload, error) {
			return payload([]any{"done"}, nil), nil
		}
		if _, err := backend.Register(ctx, procedure, nil, done); err != nil {
			t.Fatal(err)
		}
	}
	settle(t, nodes...)
	for i, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		anna := as(nodes[i], s, "anna", "t1")
		bert := as(nodes[i], s, "bert", "t2")
		order := func(keywords map[string]any) error {
			_, err := anna.Publish(ctx, "com.shop.order", payload(nil, keywords),
				&wampclient.PublishOptions{Acknowledge: true})
			return err
		}
		call := func(c *wampclient.Client, procedure string, p wampclient.Payload) error {
			_, err := c.Call(ctx, procedure, p, nil)
			return err
		}
		amount := func(n any) wampclient.Payload { return payload(nil, map[string]any{"amount": n}) }
		for what, x := range map[string]struct {
			err      error
			wantText string
		}{
			"an order without a price": {
				order(map[string]any{"item": "tea"}), "kwargs is missing the required key price",
			},
			"a price below 0":            {order(map[string]any{"item": "tea", "price": -1}), "kwargs.price"},
			"an order":                   {order(map[string]any{"item": "tea", "price": 2.5}), ""},
			"a teller's transfer":        {call(anna, "com.bank.transfer", amount(1000)), ""},
			"a teller's large transfer":  {call(anna, "com.bank.transfer", amount(1000.5)), "ask a manager"},
			"a manager's large transfer": {call(bert, "com.bank.transfer", amount(1000.5)), ""},
			"the own account":            {call(anna, "com.bank.account", payload([]any{"anna"}, nil)), ""},
			"somebody else's account": {
				call(anna, "com.bank.account", payload([]any{"bert"}, nil)), "ask a manager",
			},
			"what no rule allows": {call(bert, "com.bank.close", payload(nil, nil)), "ask a manager"},
			"what no plugin is asked about": {
				call(bert, "com.none", payload(nil, nil)), "the procedure is not registered",
			},
		} {
			if (x.err == nil) != (x.wantText == "") || (x.err != nil && !strings.Contains(x.err.Error(), x.wantText)) {
				t.Errorf("%v at node %d: %s: %v", s, i+1, what, x.err)
			}
		}
		if got := <-orders; got != `[] {"item":"tea","price":2.5}` {
			t.Errorf("the backend gets %s", got)
		}
	}
	if len(orders) > 0 {
		t.Errorf("the backend gets %s", <-orders)
	}
}
