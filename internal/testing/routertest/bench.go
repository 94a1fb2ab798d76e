package routertest

import (
	"fmt"
	"testing"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// Bench drives one worker of a node and reuses the slice of its effects, so that tests can count
// allocations.
type Bench struct {
	T          testing.TB
	Worker     *worker.Worker
	Tables     *tables.Tables
	realms     *route.Realms
	Effects    []session.Effect
	input      worker.Input
	lastConnID session.Conn
	// HelloDetails is the HELLO.Details of the sessions that join.
	HelloDetails string
}

func NewBench(t testing.TB, workers int) *Bench {
	c := New(t, 1, workers, 0, session.Limits{})
	return &Bench{
		HelloDetails: CancelAndProgressFeatures,
		T:            t,
		Worker:       c.Nodes[0].Workers[0],
		Tables:       c.Nodes[0].Tables,
		realms:       c.Nodes[0].Realms,
	}
}

// Step feeds the worker one input. The effects are valid until the next step.
func (b *Bench) Step(in worker.Input) []session.Effect {
	b.input = in
	b.input.Now = 1
	b.Effects = b.Worker.Step(&b.input, b.Effects[:0])
	return b.Effects
}

// ApplyProposals passes the proposals among the worker's effects fx to the routing tables, and
// their outcomes back to the worker.
func (b *Bench) ApplyProposals(fx []session.Effect) {
	var tx []tables.Effect
	for i := range fx {
		if fx[i].Kind == session.FxPropose {
			tx = b.Tables.Propose(*fx[i].Op, fx[i].Token, 1, tx)
		}
	}
	for i := 0; i < len(tx); i++ {
		switch e := tx[i]; e.Kind {
		case tables.TxPropose:
			tx = b.Tables.Applied(e.Token, tx)
			b.Tables.Commit()
		case tables.TxBarrier:
			tx = b.Tables.Barrier(e.Token, 0, 0, tx)
		case tables.TxProposalResult:
			b.Tables.Commit()
			b.Step(worker.Input{Kind: worker.InProposalResult, Token: e.Token, ID: e.ID, Err: e.Err})
		}
	}
}

func (b *Bench) FeedMessage(c session.Conn, msg []byte) []session.Effect {
	return b.Step(worker.Input{Kind: worker.InMessage, Conn: c, Bytes: msg})
}

// Reload replaces the settings of the realms.
func (b *Bench) Reload(configs []route.RealmConfig) {
	b.realms.Reload(configs, nil, nil)
	b.Step(worker.Input{Kind: worker.InReloaded})
}

func EncodeFromJSON(t testing.TB, s wamp.Serializer, json string) []byte {
	m, err := codec.FromJSON(nil, s, []byte(json))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Join opens a session in realm "r" and sends msgs, given as JSON. It returns the connection and
// the session id.
func (b *Bench) Join(s wamp.Serializer, msgs ...string) (session.Conn, uint64) {
	return b.JoinRealm("r", s, msgs...)
}

func (b *Bench) JoinRealm(realm string, s wamp.Serializer, msgs ...string) (session.Conn, uint64) {
	b.lastConnID++
	c := b.lastConnID
	b.Step(worker.Input{Kind: worker.InOpened, Conn: c, Serializer: s})
	var id uint64
	for _, e := range b.FeedMessage(c, EncodeFromJSON(b.T, s, fmt.Sprintf(`[1,%q,%s]`, realm, b.HelloDetails))) {
		if e.Kind == session.FxSend {
			welcome, _ := codec.ToJSON(nil, s, e.Bytes)
			if _, err := fmt.Sscanf(string(welcome), "[2,%d,", &id); err != nil {
				b.T.Fatalf("instead of WELCOME came %s", welcome)
			}
		}
	}
	for _, m := range msgs {
		b.ApplyProposals(b.FeedMessage(c, EncodeFromJSON(b.T, s, m)))
	}
	return c, id
}

// RegistrationID returns the id of a procedure's registration.
func (b *Bench) RegistrationID(realm, procedure string) uint64 {
	return b.realms.Get(realm).Cell.Load().Dealer.Get(procedures.Key{Procedure: procedure}).ID
}

func (b *Bench) ExpectNoAllocs(name string, f func()) {
	b.T.Helper()
	f()
	if n := testing.AllocsPerRun(200, f); n != 0 {
		b.T.Errorf("%s allocates %v times", name, n)
	}
}

func (b *Bench) ExpectEffectKinds(fx []session.Effect, kinds ...session.EffectKind) {
	b.T.Helper()
	if len(fx) != len(kinds) {
		b.T.Fatalf("%d effects, want %d", len(fx), len(kinds))
	}
	for i := range fx {
		if fx[i].Kind != kinds[i] {
			b.T.Fatalf("effect %d has kind %d, want %d", i, fx[i].Kind, kinds[i])
		}
	}
}

const SamplePayloadJSON = `["the quick brown fox jumps over the lazy dog",{"a":[1,2,3.5,null]}],{"k":"v"}`

var AllSerializers = []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}

const (
	CancelAndProgressFeatures = `{"roles":{"publisher":{},"subscriber":{},"caller":{"features":{"call_canceling":true,"progressive_call_results":true}},` +
		`"callee":{"features":{"call_canceling":true,"progressive_call_results":true}}}}`
	NoFeatures = `{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}`
)

// EveryFeature is the HELLO.Details of a session that supports all call features.
const EveryFeature = `{"roles":{"publisher":{"features":{"payload_passthru_mode":true}},"subscriber":{},` +
	`"caller":{"features":{"payload_passthru_mode":true,"progressive_call_invocations":true}},` +
	`"callee":{"features":{"call_canceling":true,"payload_passthru_mode":true,"progressive_call_results":true,"progressive_call_invocations":true,"call_reroute":true,"call_timeout":true}}}}`
