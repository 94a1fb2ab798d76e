package node

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/node/plugin"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/telemetry"
	"kleeblatt/internal/session/hook"
	"kleeblatt/transport"
)

// Plugins, and the hook of a Go program that embeds the node, evaluate the clients' messages. Each
// worker has its own instance of each. A reload compiles new plugins outside the event loops, and
// each worker switches to the new plugins between two loop iterations.

// pluginCode is a compiled plugin, and pluginInstance is one worker's instance of it.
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

// wasmCode adapts a WebAssembly plugin to pluginCode.
type wasmCode struct{ *plugin.Plugin }

func (c wasmCode) Instance(log func(string)) (pluginInstance, error) {
	i, err := c.Plugin.Instance(log)
	if err != nil {
		return nil, err
	}
	return i, nil
}

// interpreterWarning is logged for a plugin that does not run as machine code.
const interpreterWarning = "running in the interpreter, which returns the same verdicts but is about 30 times slower. " +
	"Plugins are compiled only on amd64 and arm64, and only if the process may generate code at run time " +
	"(under systemd: MemoryDenyWriteExecute=no)"

func (n *Node) compileWasm(name string, module, settings []byte) (pluginCode, error) {
	p, err := plugin.Compile(name, module, settings)
	if err != nil {
		return nil, err
	}
	if !p.Describe().RunsAsMachineCode {
		n.log.Warn("plugin " + name + ": " + interpreterWarning)
	}
	return wasmCode{p}, nil
}

// plugins holds a node's WebAssembly plugins, and the hook of the Go program that embeds the node.
type plugins struct {
	newEmbedderHook func() hook.Hook // creates the embedding program's hook for each worker; may be nil

	mu             sync.Mutex // serializes reloads and the final shutdown
	runningPlugins []runningPlugin
}

// runningPlugin is a loaded plugin with its configuration.
type runningPlugin struct {
	cfg config.Plugin
	*loadedPlugin
}

// loadedPlugin is a compiled plugin with an instance for each worker.
type loadedPlugin struct {
	code      pluginCode
	instances []pluginInstance
}

func (p *loadedPlugin) close() {
	for _, i := range p.instances {
		i.Close()
	}
	if p.code != nil {
		p.code.Close()
	}
}

// installedHook is one hook on one worker: either a plugin instance, or the hook of the Go program
// that embeds the node. Only the worker's executor may access it.
type installedHook struct {
	hook     *hook.Installed
	instance pluginInstance // the plugin's instance on this worker; nil for the embedding program's hook
}

// loadPlugins compiles the plugins that are new or whose module or settings have changed, and
// reuses the others. It fails as a whole if any plugin is unusable.
func (n *Node) loadPlugins(all []config.Plugin) (next []runningPlugin, err error) {
	compile := n.embedderSettings.compilePlugin
	if compile == nil {
		compile = n.compileWasm
	}

	for _, cfg := range all {
		isUnchanged := func(r runningPlugin) bool {
			return r.cfg.Name == cfg.Name && r.cfg.Sum == cfg.Sum && r.cfg.Settings == cfg.Settings
		}
		if i := slices.IndexFunc(n.plugins.runningPlugins, isUnchanged); i >= 0 {
			next = append(next, runningPlugin{cfg, n.plugins.runningPlugins[i].loadedPlugin})
			continue
		}

		p := runningPlugin{cfg, new(loadedPlugin)}
		next = append(next, p)
		p.code, err = compile(cfg.Name, cfg.Module, []byte(cfg.Settings))
		if err == nil {
			for len(p.instances) < n.cfg.Workers && err == nil {
				var i pluginInstance
				i, err = p.code.Instance(n.clientLog.PluginLogFunc(cfg.Name))
				if err == nil {
					p.instances = append(p.instances, i)
				}
			}
		}

		if err != nil {
			n.closePlugins(next, n.plugins.runningPlugins)
			return nil, fmt.Errorf("%s: %w", cfg.At, err)
		}
	}
	return next, nil
}

// closePlugins closes each plugin of the first list that is not also in the second list.
func (n *Node) closePlugins(all, stillUsed []runningPlugin) {
	for _, p := range all {
		if !slices.ContainsFunc(stillUsed, func(o runningPlugin) bool { return o.loadedPlugin == p.loadedPlugin }) {
			p.close()
		}
	}
}

// installPlugins installs the given plugins on all workers, and closes the previous plugins that
// are no longer used.
func (n *Node) installPlugins(next []runningPlugin) {
	for _, h := range n.executors {
		h.runAndWait(func() { h.installHooks(next) })
	}
	previousPlugins := n.plugins.runningPlugins
	n.plugins.runningPlugins = next
	n.closePlugins(previousPlugins, next)
}

// beginReload locks the plugins against other reloads and against shutdown. The caller must call
// the returned function when the reload is done.
func (n *Node) beginReload() (done func()) {
	n.plugins.mu.Lock()
	return func() {
		n.plugins.mu.Unlock()
		if n.isClosing.Load() { // Close does not close the plugins while a reload holds the lock, so close them here
			<-n.closed
			n.shutDownPlugins()
		}
	}
}

// shutDownPlugins closes all plugins after the event loops have stopped. If a reload is in
// progress, it does nothing, and the reload closes them when it ends.
func (n *Node) shutDownPlugins() {
	if n.plugins.mu.TryLock() {
		defer n.plugins.mu.Unlock()
		n.closePlugins(n.plugins.runningPlugins, nil)
		n.plugins.runningPlugins = nil
	}
}

// installHooks replaces the worker's hooks with its instances of the given plugins. If a Go program
// embeds the node and has a hook, that hook runs before the plugins.
func (e *executor) installHooks(all []runningPlugin) {
	countsByHookName := map[string]*hook.Counts{}
	for _, s := range e.installedHooks {
		countsByHookName[s.hook.Name] = s.hook.Counts
	}

	previous := e.installedHooks
	e.installedHooks = nil
	add := func(j *hook.Installed, i pluginInstance) {
		j.Counts = countsByHookName[j.Name]
		if j.Counts == nil {
			j.Counts = new(hook.Counts)
		}
		j.Clock = func() int64 { return int64(time.Since(startedAt)) }
		e.installedHooks = append(e.installedHooks, installedHook{j, i})
	}

	if programHook := e.node.plugins.newEmbedderHook; programHook != nil {
		if len(previous) > 0 {
			e.installedHooks = append(e.installedHooks, previous[0])
		} else {
			add(&hook.Installed{Name: telemetry.EmbedderHookName, Hook: programHook()}, nil)
		}
	}

	for _, p := range all {
		i := p.instances[e.index]
		add(&hook.Installed{
			Name: p.cfg.Name, Hook: i, Realms: p.cfg.Realms, URIs: patternRules(p.cfg.URIs),
			Open: p.cfg.OnFailure == config.FailOpen, ReportOnly: p.cfg.ReportOnly,
		}, i)
	}

	hookList := make([]*hook.Installed, len(e.installedHooks))
	for i := range e.installedHooks {
		hookList[i] = e.installedHooks[i].hook
	}
	e.worker.SetHooks(hookList)
	e.updateLendable()
}

// updateLendable lets other event loops borrow the executor's loop, unless it has hooks. A slow
// hook would otherwise stall their clients too.
func (e *executor) updateLendable() {
	transport.SetLendable(e.loop, e.node.cfg.Workers > 1 && len(e.installedHooks) == 0)
}

// patternRules converts a plugin's URI patterns to the rules that the worker matches. It returns
// nil, which matches all URIs, if there are no patterns.
func patternRules(patterns []config.URIPattern) *auth.Rules {
	if patterns == nil {
		return nil
	}

	list := make([]auth.Rule, len(patterns))
	for i, p := range patterns {
		list[i] = auth.Rule{URI: p.URI, Match: p.Match, Allow: auth.ActionsOf(auth.Publish)}
	}

	rules, err := auth.NewRules(list)
	if err != nil {
		panic("node: invalid pattern in a validated configuration: " + err.Error())
	}
	return rules
}

// pluginCounters returns the counters of the worker's plugins.
func (e *executor) pluginCounters() (all []admin.PluginCounters) {
	for _, s := range e.installedHooks {
		n := s.hook.Counts
		c := admin.PluginCounters{
			Name: s.hook.Name, Calls: n.Calls, Refused: n.Refused, Dropped: n.Dropped, Replaced: n.Replaced,
			Failed: n.Failed, Time: time.Duration(n.Time),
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

// checkPlugins compiles and instantiates the configured plugins, and returns their descriptions. It
// stops at the first unusable plugin and returns that plugin's error.
func checkPlugins(all []config.Plugin) (descriptions []string, err error) {
	for _, cfg := range all {
		p, err := plugin.Compile(cfg.Name, cfg.Module, []byte(cfg.Settings))
		if err == nil {
			var i *plugin.Instance
			i, err = p.Instance(func(string) {})
			if err == nil {
				i.Close()
			}
			descriptions = append(descriptions, describePlugin(cfg.Name, p.Describe()))
			p.Close()
		}
		if err != nil {
			return descriptions, fmt.Errorf("%s: %w", cfg.At, err)
		}
	}
	return descriptions, nil
}

func describePlugin(name string, d plugin.Description) string {
	text := fmt.Sprintf("plugin %s: ABI %d, %d functions in %d KiB, memory from %d KiB to %d KiB; it exports %s",
		name, d.ABIVersion, d.FunctionCount, (d.FileBytes+1023)/1024,
		d.InitialMemoryBytes/1024, d.MaxMemoryBytes/1024, strings.Join(d.Exports, ", "))
	if len(d.Imports) > 0 {
		text += ", and uses " + strings.Join(d.Imports, ", ")
	}
	if !d.RunsAsMachineCode {
		text += "; " + interpreterWarning
	}
	return text
}
