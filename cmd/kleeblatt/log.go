package main

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"
	"sync"

	"kleeblatt/internal/base/printable"
	"kleeblatt/internal/node/config"
)

// newLogger returns the node's logger. Unless a format is configured, it writes text to a terminal
// and JSON elsewhere. The returned function makes the logger discard all later output, so that
// library goroutines that are still running cannot write after the command's final message.
func newLogger(cfg config.Config, w io.Writer) (log *slog.Logger, end func()) {
	format := cfg.LogFormat
	if format == config.LogFormatAuto {
		format = config.LogFormatJSON
		if isTerminal(w) {
			format = config.LogFormatText
		}
	}

	out := &stoppableLogWriter{output: w}
	if format == config.LogFormatJSON {
		return slog.New(slog.NewJSONHandler(out, &slog.HandlerOptions{Level: cfg.LogLevel})), out.stop
	}
	return slog.New(&textLogHandler{output: out, level: cfg.LogLevel}), out.stop
}

// stoppableLogWriter is the log's output. It writes the lines of all goroutines one at a time, and
// discards them once its stop method has been called.
type stoppableLogWriter struct {
	mu        sync.Mutex
	output    io.Writer
	isStopped bool
}

func (w *stoppableLogWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.isStopped {
		return len(line), nil
	}
	return w.output.Write(line)
}

func (w *stoppableLogWriter) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isStopped = true
}

// textLogHandler writes one human-readable line per record:
//
//	19:48:31.201 INFO  link is up  node=n2 resumed=false
type textLogHandler struct {
	output      *stoppableLogWriter
	level       slog.Level
	attrs       []slog.Attr
	groupPrefix string // the prefix that WithGroup adds to attribute keys, including its final dot
}

// Enabled implements slog.Handler.
func (h *textLogHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= h.level }

// Handle implements slog.Handler.
func (h *textLogHandler) Handle(_ context.Context, r slog.Record) error {
	b := r.Time.AppendFormat(nil, "15:04:05.000 ")
	level := r.Level.String()
	b = append(b, level...)
	for range max(1, 6-len(level)) {
		b = append(b, ' ')
	}
	b = printable.AppendEscaped(b, r.Message, "\n\t")

	n := len(b)
	for _, a := range h.attrs {
		b = appendAttr(b, "", a)
	}
	r.Attrs(func(a slog.Attr) bool {
		b = appendAttr(b, h.groupPrefix, a)
		return true
	})
	if len(b) > n {
		b = slices.Insert(b, n, ' ')
	}

	_, err := h.output.Write(append(bytes.ReplaceAll(b, []byte("\n"), []byte("\n\t")), '\n'))
	return err
}

func appendAttr(b []byte, prefix string, a slog.Attr) []byte {
	v := a.Value.Resolve()
	if v.Kind() == slog.KindGroup {
		if a.Key != "" {
			prefix += a.Key + "."
		}
		for _, m := range v.Group() {
			b = appendAttr(b, prefix, m)
		}
		return b
	}

	b = append(append(append(append(b, ' '), prefix...), a.Key...), '=')
	return append(b, cmp.Or(printable.Word(v.String()), `""`)...)
}

// WithAttrs implements slog.Handler.
func (h *textLogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	c := *h
	c.attrs = slices.Clip(c.attrs)
	for _, a := range attrs {
		a.Key = h.groupPrefix + a.Key
		c.attrs = append(c.attrs, a)
	}
	return &c
}

// WithGroup implements slog.Handler.
func (h *textLogHandler) WithGroup(name string) slog.Handler {
	c := *h
	if name != "" {
		c.groupPrefix += name + "."
	}
	return &c
}
