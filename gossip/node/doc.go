// Package node embeds a kleeblatt node in a Go program. It runs the same router as "kleeblatt
// serve", with the same listeners, clustering and limits. Embedded and standalone nodes can form
// one cluster, and a process can run several nodes.
//
//	n, err := node.Start(ctx, node.Config{Listen: []string{"ws://127.0.0.1:8080/ws"}, Log: slog.Default()})
//	if err != nil {
//		return err
//	}
//	defer n.Close()
//
// # Web applications
//
// [Node.Handler] mounts the node on the program's own HTTP server, where pages log in with the
// program's cookies. [Node.DialAs] connects the program's own client. docs/clients/embedding.md in
// the repository has a complete application.
//
// # Configuration
//
// [Config] has fields for the most common settings. All other settings are given in the format of
// the configuration file, either inline in [Config.YAML] or as a path in [Config.File]. The
// command, the file and this package therefore share one set of keys: examples from the manual work
// unchanged, and errors include the line number. Because JSON is valid YAML, a program can generate
// settings, such as a list of users, with encoding/json and avoid quoting problems.
//
// The fields of Config take precedence over the YAML. Defaults and validation are the same as for
// the command, but environment variables such as KLEEBLATT_NAME are not read. The keys log_level
// and log_format are ignored, because the handler of [Config.Log] controls the output.
//
// # Process-wide effects
//
// The node installs no signal handlers, parses no flags and has no global state. It logs only to
// [Config.Log], with two exceptions: the QUIC library writes a warning to the standard log package
// if the system's UDP buffers are too small, and a panic that Config.Log cannot record goes to
// standard error. Log messages may mention flags, which correspond to configuration keys; for
// example, --link-cert is link_cert.
//
// The node does not set a memory limit for the process. Use GOMEMLIMIT or
// [runtime/debug.SetMemoryLimit].
//
// # Hooks
//
// [Config.Hook] intercepts publications, calls and testaments before the node routes them. It can
// pass a message, refuse it, drop it or replace its payload. Each node calls the hook only for its
// own clients, so install the same hook on every node of the cluster. Plugins (the plugins key)
// offer the same control without embedding.
//
// # Panics
//
// A panic or runtime.Goexit in the hook, in the handler of [Config.Log] or in a handler of an
// in-process client fails only that message, log record or call. The node logs the stack and
// raises the alarm program_panics. A panic in the router itself ends the process.
//
// # Implementation
//
// The program that calls [Start] owns the [Node], whose methods are safe for concurrent use. This
// package wraps internal/node, the router, and internal/node/config. It uses internal/session/hook
// and internal/wamp/codec for hooks, and internal/ops/admin for metrics.
package node
