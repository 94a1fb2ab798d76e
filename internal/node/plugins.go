package node

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/admin"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
	"kleeblatt/internal/hook"
	"kleeblatt/internal/plugin"
	"kleeblatt/internal/telemetry"
	"kleeblatt/internal/worker"
)

// Plugins judge what clients send, and so may a function of the program around the node. Each worker has instances
// of its own. A reload compiles new ones aside, and each worker takes them between two turns.

// pluginCode is a compiled plugin, and pluginInstance what one worker has of it.
type (
	pluginCode interface {
		Instance(log func(text string)) (pluginInstance, error)
		Close()
	}
	pluginInstance interface {
		hook.Hook
		Counters() []plugin.Counter
		Close()
	}
)

// wasmCode is a plugin of package plugin.
type wasmCode struct{ *plugin.Plugin }

func (c wasmCode) Instance(log func(string)) (pluginInstance, error) {
	i, err := c.Plugin.Instance(log)
	if err != nil {
		return nil, err
	}
	return i, nil
}

// interpreted is the warning for a plugin that does not run as machine code.
const interpreted = "running in the interpreter, which returns the same verdicts but is about 30 times slower. Plugins " +
	"are compiled only on amd64 and arm64, and only if the process may generate code at run time (under systemd: " +
	"MemoryDenyWriteExecute=no)"

func (n *Node) compileWasm(name string, module, settings []byte) (pluginCode, error) {
	p, err := plugin.Compile(name, module, settings)
	if err != nil {
		return nil, err
	}
	if !p.Describe().Compiled {
		n.log.Warn("plugin " + name + ": " + interpreted)
	}
	return wasmCode{p}, nil
}

// plugins are those of a node.
type plugins struct {
	own func() hook.Hook // makes one for each worker; nil: there is none

	mu      sync.Mutex // one reload at a time, or the end of the node
	running []running
}

// running is a plugin, and what the configuration says of it.
type running struct {
	is config.Plugin
	*loaded
}

// loaded is a plugin with an instance for each worker.
type loaded struct {
	code      pluginCode
	instances []pluginInstance
}

func (p *loaded) close() {
	for _, i := range p.instances {
		i.Close()
	}
	if p.code != nil {
		p.code.Close()
	}
}

// seat is a plugin on one worker. It belongs to the executor.
type seat struct {
	judge    *worker.Judge
	instance pluginInstance // nil: a function of the program
}

// loadPlugins compiles the plugins that do not run yet, or run with other settings. One that cannot be used declines
// all.
func (n *Node) loadPlugins(all []config.Plugin) (next []running, err error) {
	compile := n.hooks.compile
	if compile == nil {
		compile = n.compileWasm
	}
	for _, is := range all {
		if i := slices.IndexFunc(n.plugins.running, func(r running) bool {
			return r.is.Name == is.Name && r.is.Sum == is.Sum && r.is.Settings == is.Settings
		}); i >= 0 {
			next = append(next, running{is, n.plugins.running[i].loaded})
			continue
		}
		p := running{is, new(loaded)}
		next = append(next, p)
		if p.code, err = compile(is.Name, is.Module, []byte(is.Settings)); err == nil {
			for len(p.instances) < n.cfg.Workers && err == nil {
				var i pluginInstance
				if i, err = p.code.Instance(n.clients.PluginOutput(is.Name)); err == nil {
					p.instances = append(p.instances, i)
				}
			}
		}
		if err != nil {
			n.closePlugins(next, n.plugins.running)
			return nil, fmt.Errorf("%s: %w", is.At, err)
		}
	}
	return next, nil
}

// closePlugins ends those plugins that are not among others.
func (n *Node) closePlugins(all, others []running) {
	for _, p := range all {
		if !slices.ContainsFunc(others, func(o running) bool { return o.loaded == p.loaded }) {
			p.close()
		}
	}
}

// seatPlugins gives all workers other plugins, and ends those that none has any more.
func (n *Node) seatPlugins(next []running) {
	for _, h := range n.executors {
		h.wait(func() { h.seat(next) })
	}
	before := n.plugins.running
	n.plugins.running = next
	n.closePlugins(before, next)
}

// reloading lets one reload at a time change the plugins, and not while the node ends. The function that it returns
// has to be called when that is over.
func (n *Node) reloading() (over func()) {
	n.plugins.mu.Lock()
	return func() {
		n.plugins.mu.Unlock()
		if n.closing.Load() { // Close has not waited for us
			<-n.closed
			n.endPlugins()
		}
	}
}

// endPlugins ends all plugins when no loop turns any more, unless a reload is at it: that does so later.
func (n *Node) endPlugins() {
	if n.plugins.mu.TryLock() {
		defer n.plugins.mu.Unlock()
		n.closePlugins(n.plugins.running, nil)
		n.plugins.running = nil
	}
}

// seat gives the worker its instances of the plugins. The program's own function comes first.
func (h *executor) seat(all []running) {
	counts := map[string]*worker.JudgeCounts{}
	for _, s := range h.seats {
		counts[s.judge.Name] = s.judge.Counts
	}
	was := h.seats
	h.seats = nil
	add := func(j *worker.Judge, i pluginInstance) {
		if j.Counts = counts[j.Name]; j.Counts == nil {
			j.Counts = new(worker.JudgeCounts)
		}
		j.Clock = func() int64 { return int64(time.Since(startedAt)) }
		h.seats = append(h.seats, seat{j, i})
	}
	if own := h.n.plugins.own; own != nil {
		if len(was) > 0 {
			h.seats = append(h.seats, was[0])
		} else {
			add(&worker.Judge{Name: telemetry.ProgramHook, Hook: own()}, nil)
		}
	}
	for _, p := range all {
		i := p.instances[h.index]
		add(&worker.Judge{
			Name: p.is.Name, Hook: i, Realms: p.is.Realms, URIs: patternRules(p.is.URIs),
			Open: p.is.OnFailure == config.FailOpen, ReportOnly: p.is.ReportOnly,
		}, i)
	}
	judges := make([]*worker.Judge, len(h.seats))
	for i := range h.seats {
		judges[i] = h.seats[i].judge
	}
	h.worker.SetJudges(judges)
}

// patternRules are the URIs as the worker wants them; nil for all.
func patternRules(patterns []config.Pattern) *auth.Rules {
	if patterns == nil {
		return nil
	}
	list := make([]auth.Rule, len(patterns))
	for i, p := range patterns {
		list[i] = auth.Rule{URI: p.URI, Match: p.Match, Allow: auth.Of(auth.Publish)}
	}
	rules, err := auth.NewRules(list)
	if err != nil {
		panic("node: invalid pattern in a validated configuration: " + err.Error())
	}
	return rules
}

// pluginCounters returns the counters of the worker's plugins.
func (h *executor) pluginCounters() (all []admin.PluginCounters) {
	for _, s := range h.seats {
		n := s.judge.Counts
		c := admin.PluginCounters{
			Name: s.judge.Name, Calls: n.Calls, Refused: n.Refused, Dropped: n.Dropped, Replaced: n.Replaced, Failed: n.Failed, Time: time.Duration(n.Time),
		}
		if s.instance != nil {
			for _, x := range s.instance.Counters() {
				c.Own = append(c.Own, admin.Count{Label: x.Name, Value: x.Value})
			}
		}
		all = append(all, c)
	}
	return all
}

// checkPlugins says why a plugin of the configuration cannot be used, and what the others are.
func checkPlugins(all []config.Plugin) (descriptions []string, err error) {
	for _, is := range all {
		p, err := plugin.Compile(is.Name, is.Module, []byte(is.Settings))
		if err == nil {
			var i *plugin.Instance
			if i, err = p.Instance(func(string) {}); err == nil {
				i.Close()
			}
			descriptions = append(descriptions, describe(is.Name, p.Describe()))
			p.Close()
		}
		if err != nil {
			return descriptions, fmt.Errorf("%s: %w", is.At, err)
		}
	}
	return descriptions, nil
}

func describe(name string, d plugin.Description) string {
	text := fmt.Sprintf("plugin %s: ABI %d, %d functions in %d KiB, memory from %d KiB to %d KiB; it exports %s", name, d.ABI, d.Functions, (d.Size+1023)/1024,
		d.MemoryMin/1024, d.MemoryMax/1024, strings.Join(d.Exports, ", "))
	if len(d.Imports) > 0 {
		text += ", and uses " + strings.Join(d.Imports, ", ")
	}
	if !d.Compiled {
		text += "; " + interpreted
	}
	return text
}
