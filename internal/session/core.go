package session

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp/codec"
)

// Core is the state that a worker shares with its broker and its dealer: the sessions, their
// output, and the memory of the current step.
type Core struct {
	host Host

	Config        Config
	Limits        Limits
	SelfWorkerSet topics.WorkerSet // the set that contains only this worker
	HasHooks      bool             // messages have to pass the hooks

	Sessions      Table
	Credentials   CredentialTable
	Quarantine    Quarantine
	ResourceUsage ResourceUsage
	Shutdown      Shutdown

	// Other nodes, the tables and time.
	Peers     PeerStates
	Pauses    PauseTracker
	Proposals Proposals
	Timers    Timers

	// The state of the current step. The step's effects point into this memory, and are valid until
	// the next step.
	Now          int64
	CurrentInput ClientInput
	Effects      []Effect
	Arena        []byte // the encoded messages and frames
	// the backing array for the connection lists from which receivers have been removed
	FilteredConns  []Conn
	sharedPayloads []*SharedPayload // the payloads that several EVENTs of this step share
	Transcoding    TranscodingState
	Scratch        ScratchBuffers

	// These fields take several KiB. They come last because the compiler adds an explicit nil check
	// to each access to a field beyond the first 4 KiB of a struct.
	Tail         TailRecorder
	TrafficMeter traffic.Meter
	Stats        Counters
	Diagnostics  Diagnostics
	crossings    crossing.Counts
	Near         NearWaits
}

// NewCore returns a core without sessions.
func NewCore(config Config, host Host) *Core {
	c := &Core{host: host, Config: config, Limits: config.Limits.withDefaults(), SelfWorkerSet: 1 << config.Index}

	c.Sessions.init()
	c.Credentials = CredentialTable{core: c, sessions: &c.Sessions}
	c.Quarantine = Quarantine{
		core:         c,
		sessions:     &c.Sessions,
		realms:       config.Realms,
		grantsBySlot: map[uint32]quarantinedGrants{},
	}
	c.ResourceUsage.init(&config)

	c.Peers.init()
	c.Pauses.init(c)
	c.Proposals.init()
	c.Near.init(c)
	c.Transcoding.inspectArenaThreshold = minAnnouncedMessageBytes

	c.Tail.core = c
	c.Diagnostics = Diagnostics{core: c, slots: &c.Sessions}
	c.TrafficMeter = traffic.NewMeter(traffic.Config{
		Now:               config.Started,
		RandomSeed:        uint64(config.Epoch)<<8 + uint64(config.Index),
		MetricURIPrefixes: config.MetricsPrefixes,
		IgnoredErrors:     config.IgnoredErrors,
	})
	return c
}

// ClientInput is the client message that the worker is handling.
type ClientInput struct {
	Parser         codec.Parser
	Message        codec.Message
	EncodedMessage []byte // the encoded message; set only during dispatch
	ReceivedAt     int64
	IsRedispatch   bool // the request id is checked at another time
}

// BeginStep reclaims the memory of the previous step's effects. The new ones are appended to out.
func (c *Core) BeginStep(now int64, out []Effect) {
	c.Now = now
	c.Effects = out

	if cap(c.Arena) > MaxReusedArenaBytes {
		c.Arena = nil
		clear(out[len(out):cap(out)]) // old effects would pin the arena, and each that it has outgrown
	}
	c.Arena = c.Arena[:0]
	c.FilteredConns = c.FilteredConns[:0]
	c.Scratch.reset()
	if c.Transcoding.needsReset {
		c.Transcoding.reset()
		c.sharedPayloads = nil
	}
}

// WakeInbox lets the queued messages of a session continue at the end of the loop iteration.
func (c *Core) WakeInbox(slot uint32) {
	if c.Sessions.BySlot[slot].IsQueuing() {
		c.host.WakeInbox(slot)
	}
}

// IsEmpty reports whether the core holds no state of any session.
func (c *Core) IsEmpty() bool {
	entries := c.Stats.Sessions + c.Sessions.ByConn.entryCount + c.Sessions.ByID.entryCount
	entries += len(c.Pauses.pausedSenders) + len(c.Pauses.recordsByReceiver)
	entries += len(c.Near.Responses.byConn) + c.Near.Responses.totalBytes
	return entries == 0 && !c.Transcoding.HeldOutput.IsConverting()
}
