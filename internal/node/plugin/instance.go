//go:build !slim

package plugin

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"kleeblatt/internal/session/hook"
)

// Instance is one worker's copy of a plugin. It implements hook.Hook.
type Instance struct {
	plugin   *Plugin
	log      func(text string)
	counters []Counter

	// The remaining fields are recreated after a trap, which is a runtime error in the WebAssembly
	// code.

	module      api.Module // the running module; nil after a trap, until the next message
	memory      api.Memory
	messageFunc api.Function

	// These two WebAssembly globals hold the steps that the plugin may take until it must call
	// refillSteps, and the stack words that it may still use. The metering code in the plugin
	// (meter.go) decrements them.
	grantedStepsGlobal, stackWordsLeftGlobal api.MutableGlobal
	// how many more steps the current call may take in total, as of the last refillSteps
	stepsLeft int

	messageBuffer memoryRegion
	// the context through which host functions find this instance
	ctx context.Context
	// the time of the current message, which the host function kb.now returns
	now int64
	// passes the argument and the result of a call into the plugin
	callArgAndResult [1]uint64
}

// memoryRegion is the region of the plugin's memory through which messages and verdicts are passed.
type memoryRegion struct{ address, size uint32 }

var _ hook.Hook = (*Instance)(nil)

// These constants describe the layout of a message in the plugin's buffer. All numbers are
// little-endian. The header holds the message kind, the session id, and the address and length of
// six strings. The bytes of the strings follow the header.
const (
	messageKindOffset, messageSessionOffset, messageStringsOffset = 0, 8, 16
	messageHeaderBytes                                            = messageStringsOffset + 6*8
)

// emptyOptionsMsgPack is an empty MessagePack map.
const emptyOptionsMsgPack = "\x80"

// minBufferBytes is the smallest buffer that the router requests, so that the buffer rarely has to
// grow.
const minBufferBytes = 4 << 10

// Evaluate passes a message to the plugin and returns the plugin's verdict. If the plugin fails,
// the verdict is hook.Refuse with Failed set, and its error is safe to send to clients. The caller
// applies the configured failure policy.
func (i *Instance) Evaluate(m *hook.Message) hook.Verdict {
	if i.module == nil {
		if err := i.restoreInitState(); err != nil {
			return i.verdictForFailure(err)
		}
	}

	i.now = m.Now
	i.setStepLimit(maxMessageSteps)

	size := messageHeaderBytes + len(m.Realm) + len(m.AuthID) + len(m.Role) + len(m.URI) +
		max(len(m.Options), len(emptyOptionsMsgPack)) + len(m.Payload)
	buf, err := i.reserveBuffer(size)
	if err != nil {
		return i.discardAfterTrap(err)
	}
	i.encodeMessage(buf, m)

	result, err := i.callWasmFunction(i.messageFunc, uint64(size))
	if err != nil {
		return i.discardAfterTrap(err)
	}
	if result == 0 {
		return hook.Verdict{}
	}

	v, err := i.decodeVerdict(result)
	if err != nil {
		return i.discardAfterTrap(err)
	}
	return v
}

// encodeMessage encodes a message into buf.
func (i *Instance) encodeMessage(buf []byte, m *hook.Message) {
	binary.LittleEndian.PutUint64(buf[messageKindOffset:], uint64(m.Kind))
	binary.LittleEndian.PutUint64(buf[messageSessionOffset:], m.Session)

	w := messageWriter{
		buf:           buf,
		bufferAddress: i.messageBuffer.address,
		headerOffset:  messageStringsOffset,
		dataOffset:    messageHeaderBytes,
	}
	putString(&w, m.Realm)
	putString(&w, m.AuthID)
	putString(&w, m.Role)
	putString(&w, m.URI)
	if len(m.Options) == 0 {
		putString(&w, emptyOptionsMsgPack)
	} else {
		putString(&w, m.Options)
	}
	putString(&w, m.Payload)
}

type messageWriter struct {
	buf                      []byte
	bufferAddress            uint32
	headerOffset, dataOffset int
}

func putString[text string | []byte](w *messageWriter, t text) {
	binary.LittleEndian.PutUint32(w.buf[w.headerOffset:], w.bufferAddress+uint32(w.dataOffset))
	binary.LittleEndian.PutUint32(w.buf[w.headerOffset+4:], uint32(len(t)))
	w.headerOffset += 8
	w.dataOffset += copy(w.buf[w.dataOffset:], t)
}

// decodeVerdict decodes the result of the plugin's kb_message function. The upper 32 bits are the
// action. The lower 32 bits are the length of the error text or replacement payload that the plugin
// has written to the buffer.
func (i *Instance) decodeVerdict(result uint64) (hook.Verdict, error) {
	v := hook.Verdict{Action: hook.Action(result >> 32)}

	// The plugin has grown its buffer, so the buffer's address may have changed.
	if length := uint32(result); length > i.messageBuffer.size {
		at, err := i.callWasmFunction(i.module.ExportedFunction("kb_buffer"), uint64(length))
		if err != nil {
			return v, err
		}
		i.messageBuffer = memoryRegion{uint32(at), length}
	}

	data, ok := i.memory.Read(i.messageBuffer.address, uint32(result))
	switch {
	case result>>32 > uint64(hook.Replace):
		return v, fmt.Errorf("the plugin returned the unknown verdict %d", result>>32)
	case !ok:
		return v, fmt.Errorf("the plugin's response of %d bytes does not fit in its memory", uint32(result))
	case v.Action == hook.Refuse:
		v.Error, v.Text, _ = strings.Cut(sanitizePluginText(data), " ")
		if v.Error == "" {
			v.Error = "wamp.error.invalid_argument"
		}
	case v.Action == hook.Replace:
		v.Payload = data
	}
	return v, nil
}

// maxPluginTextBytes is the length to which a plugin's texts are truncated.
const maxPluginTextBytes = 1000

// sanitizePluginText truncates a plugin's text, removes invalid UTF-8, and replaces control
// characters with spaces.
func sanitizePluginText(b []byte) string {
	text := strings.ToValidUTF8(string(b[:min(len(b), maxPluginTextBytes)]), "")
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

// discardAfterTrap frees the module instance, whose state is unknown after a trap, and returns a
// failed verdict. The next message gets a new instance.
func (i *Instance) discardAfterTrap(err error) hook.Verdict {
	i.closeModule()
	if i.stepsLeft < 0 {
		err = fmt.Errorf("%w. %s", err, warmUpAdvice)
	}
	return i.verdictForFailure(err)
}

// warmUpAdvice is added to the error when a plugin exceeds its step limit. It helps the authors of
// plugins that initialize lazily. A failure resets the plugin and discards its partial
// initialization, so such a plugin fails on every message.
var warmUpAdvice = fmt.Sprintf(
	"The limit is %d steps per message, and a failure resets the plugin. If every message fails, warm up in kb_init: "+
		"do one-time work there, such as compiling a Rust regex and running its first match", maxMessageSteps)

func (i *Instance) verdictForFailure(err error) hook.Verdict {
	i.log("failed to process a message: " + err.Error())
	return hook.Verdict{
		Action: hook.Refuse, Failed: true, Error: "wamp.error.unavailable",
		Text: "plugin " + i.plugin.name + " failed to process this message",
	}
}

// stepsPerRefill is the number of steps that a plugin may run before it must call back into the
// router for more. The Go scheduler cannot preempt plugin code, so this bounds how long a plugin
// can block the Go runtime.
const stepsPerRefill = 10_000

// setStepLimit sets the number of steps that the plugin may take from now on, and resets its stack
// limit.
func (i *Instance) setStepLimit(steps int) {
	i.stepsLeft = steps
	i.grantedStepsGlobal.Set(stepsPerRefill)
	i.stackWordsLeftGlobal.Set(maxStackWords)
}

var (
	errStepLimit  = errors.New("step limit exceeded")
	errStackLimit = errors.New("call stack limit exceeded")
)

// refillSteps grants the plugin another stepsPerRefill, or panics if the plugin has exceeded its
// step or stack limit. The limits count steps rather than time, so that a verdict does not depend
// on the engine or on the machine's load.
func (i *Instance) refillSteps() {
	if int32(i.stackWordsLeftGlobal.Get()) < 0 {
		panic(errStackLimit)
	}

	stepsUsed := stepsPerRefill - int(int32(i.grantedStepsGlobal.Get()))
	i.stepsLeft -= stepsUsed
	if i.stepsLeft < 0 {
		panic(errStepLimit)
	}
	i.grantedStepsGlobal.Set(stepsPerRefill)
}

// stepsTaken returns the number of metered steps (see meter.go) that the plugin took for the last
// message.
func (i *Instance) stepsTaken() int {
	return maxMessageSteps - i.stepsLeft + stepsPerRefill - int(int32(i.grantedStepsGlobal.Get()))
}

// chargeSteps deducts the cost of a host function's work from the steps that the plugin may still
// take.
func (i *Instance) chargeSteps(steps int32) {
	left := int32(i.grantedStepsGlobal.Get()) - steps
	i.grantedStepsGlobal.Set(uint64(uint32(left)))
	if left < 0 {
		i.refillSteps()
	}
}

// reserveBuffer returns the first size bytes of the message buffer. If the buffer is too small, it
// first calls the plugin's kb_buffer function to get a larger one.
func (i *Instance) reserveBuffer(size int) ([]byte, error) {
	if uint64(size) > uint64(i.messageBuffer.size) {
		newSize := minBufferBytes
		for newSize < size {
			newSize *= 2
		}

		at, err := i.callWasmFunction(i.module.ExportedFunction("kb_buffer"), uint64(newSize))
		if err != nil {
			return nil, err
		}
		if _, ok := i.memory.Read(uint32(at), uint32(newSize)); !ok || at == 0 || at%8 != 0 {
			return nil, fmt.Errorf("kb_buffer did not provide a valid buffer of %d bytes: it returned %d",
				newSize, uint32(at))
		}

		i.messageBuffer = memoryRegion{uint32(at), uint32(newSize)}
	}

	b, _ := i.memory.Read(i.messageBuffer.address, uint32(size))
	return b, nil
}

// callWasmFunction calls a function of the plugin with one argument. If the function has no result,
// the returned number is meaningless.
func (i *Instance) callWasmFunction(f api.Function, argument uint64) (uint64, error) {
	i.callArgAndResult[0] = argument
	if err := f.CallWithStack(i.ctx, i.callArgAndResult[:]); err != nil {
		return 0, i.describeTrap(err)
	}
	return i.callArgAndResult[0], nil
}

// describeTrap reduces a wazero error to one line with the cause and the plugin's function in which
// it occurred.
func (i *Instance) describeTrap(err error) error {
	reason, trace, _ := strings.Cut(err.Error(), "\nwasm stack trace:")
	reason = strings.TrimSuffix(strings.TrimPrefix(reason, "wasm error: "), " (recovered by wazero)")
	for _, frame := range strings.Split(trace, "\n\t") {
		if frame != "" && !strings.HasPrefix(frame, "kb.") {
			return fmt.Errorf("%s, in %s", reason, demangleRustSymbol(strings.TrimPrefix(frame, ".")))
		}
	}
	return errors.New(reason)
}

// restoreInitState creates a module instance, and restores the memory and globals that were saved
// after the plugin's kb_init function ran.
func (i *Instance) restoreInitState() error {
	if err := i.instantiate(); err != nil {
		return err
	}

	savedState := &i.plugin.stateAfterInit
	i.memory.Grow(savedState.memoryPageCount - i.memory.Size()/wasmPageBytes)
	for _, p := range savedState.memoryChunks {
		i.memory.Write(p.address, p.bytes)
	}
	for n, g := range i.mutableGlobals() {
		g.Set(savedState.globalValues[n])
	}
	i.messageBuffer = savedState.messageBuffer
	return nil
}

// runInitialization creates a plugin's first instance, passes it the settings, and saves the
// resulting state in the Plugin.
func (i *Instance) runInitialization(settings []byte) error {
	if err := i.instantiate(); err != nil {
		return err
	}
	i.setStepLimit(maxInitSteps)
	all, _ := i.memory.Read(0, i.memory.Size())
	memoryBeforeInit := append([]byte(nil), all...)

	for _, name := range []string{startExportName, "_initialize"} {
		if f := i.module.ExportedFunction(name); f != nil {
			if len(f.Definition().ParamTypes()) > 0 {
				return fmt.Errorf("%s must not have parameters", name)
			}
			if _, err := i.callWasmFunction(f, 0); err != nil {
				return fmt.Errorf("the module failed to start: %w", err)
			}
		}
	}

	abi, err := i.callWasmFunction(i.module.ExportedFunction("kb_abi"), 0)
	if err != nil {
		return fmt.Errorf("kb_abi failed: %w", err)
	}
	if uint32(abi) != ABIVersion {
		return fmt.Errorf("the module was built for ABI version %d, but this router supports version %d",
			uint32(abi), ABIVersion)
	}

	buf, err := i.reserveBuffer(len(settings))
	if err != nil {
		return fmt.Errorf("cannot pass the settings to the plugin: %w", err)
	}
	copy(buf, settings)

	result, err := i.callWasmFunction(i.module.ExportedFunction("kb_init"), uint64(len(settings)))
	if err != nil {
		return fmt.Errorf("kb_init failed with these settings: %w", err)
	}
	if result != 0 {
		text, _ := i.memory.Read(i.messageBuffer.address, uint32(result))
		return fmt.Errorf("the plugin rejected its settings: %s", sanitizePluginText(text))
	}

	all, _ = i.memory.Read(0, i.memory.Size())
	savedState := initState{
		memoryPageCount: i.memory.Size() / wasmPageBytes,
		memoryChunks:    changedChunks(memoryBeforeInit, all),
		messageBuffer:   i.messageBuffer,
	}
	if n := len(savedState.memoryChunks) * memoryChunkBytes; n > maxInitStateBytes {
		return fmt.Errorf("the plugin wrote %d KiB of memory during initialization, but the limit is %d KiB, "+
			"because that memory is restored after every failure", n>>10, maxInitStateBytes>>10)
	}
	for _, g := range i.mutableGlobals() {
		savedState.globalValues = append(savedState.globalValues, g.Get())
	}

	i.plugin.stateAfterInit = savedState
	return nil
}

// mutableGlobals returns the plugin's mutable globals.
func (i *Instance) mutableGlobals() (all []api.MutableGlobal) {
	for _, n := range i.plugin.mutableGlobalIndexes {
		all = append(all, i.module.ExportedGlobal(mutableGlobalPrefix+strconv.Itoa(n)).(api.MutableGlobal))
	}
	return all
}

// instantiate creates a module instance in its initial state.
func (i *Instance) instantiate() error {
	i.closeModule()
	memory, err := allocateLinearMemory(maxWasmPages * wasmPageBytes)
	if err != nil {
		return fmt.Errorf("cannot allocate the plugin's memory: %w", err)
	}

	ctx := experimental.WithMemoryAllocator(context.Background(),
		experimental.MemoryAllocatorFunc(func(_, _ uint64) experimental.LinearMemory { return memory }))
	m, err := i.plugin.runtime.InstantiateModule(ctx, i.plugin.compiledModule,
		wazero.NewModuleConfig().WithName("").WithStartFunctions())
	if err != nil {
		memory.Free()
		return err
	}

	i.module = m
	i.memory = m.Memory()
	i.messageFunc = m.ExportedFunction("kb_message")
	i.grantedStepsGlobal = m.ExportedGlobal(stepsGlobalName).(api.MutableGlobal)
	i.stackWordsLeftGlobal = m.ExportedGlobal(stackGlobalName).(api.MutableGlobal)
	i.ctx = context.WithValue(context.Background(), instanceContextKey{}, i)
	i.messageBuffer = memoryRegion{}
	return nil
}

// Counters returns the plugin's counters since the Instance was created. Only the owning worker may
// call it.
func (i *Instance) Counters() []Counter { return i.counters }

// Close frees the instance.
func (i *Instance) Close() { i.closeModule() }

func (i *Instance) closeModule() {
	if i.module != nil {
		i.module.Close(context.Background()) // also frees the module's memory
		i.module = nil
	}
}
