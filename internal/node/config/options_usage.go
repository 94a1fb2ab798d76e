package config

import (
	"fmt"
	"io"
	"strings"
)

// usageWidth is the width of the help text, in columns.
const usageWidth = 80

// usage writes the help text, in the order of the option table.
func usage(w io.Writer) {
	var b strings.Builder
	b.WriteString("  --config FILE\n")
	writeWrappedParagraph(&b,
		"YAML configuration file. Each option below is also a key: --slow-consumer drop becomes slow_consumer: "+
			"drop, and --limit-outbox 1MiB becomes outbox: 1MiB under limits:. The keys for --leave-grace, --retain, "+
			"--retain-bytes, --forget-after, --disposable and --alone-after are under cluster:. "+
			"A repeatable option is a list. "+
			"Each option is also an environment variable, such as KLEEBLATT_SLOW_CONSUMER=drop. "+
			"Flags override the environment, which overrides the file. "+
			"KLEEBLATT_YAML holds the file's text, and overrides this flag. "+
			"In the file, {env: NAME} stands for any single value. The port of a listener may be $PORT. "+
			"KLEEBLATT_CLUSTER_KEY, KLEEBLATT_IDENTITY and KLEEBLATT_ADMIN_TOKEN hold secrets "+
			"in place of their files. "+
			"On SIGHUP the node reloads realms, histories, users, roles, anonymous access, authenticators, jwt, "+
			"certificates, cluster keys, admin_tokens, http_procedures, postgres and plugins")

	group := ""
	for i := range options {
		o := &options[i]
		if o.helpGroup != group {
			group = o.helpGroup
			fmt.Fprintf(&b, "\n%s\n", group)
		}

		fmt.Fprintf(&b, "  --%s", o.flagName())
		if o.valuePlaceholder != "" {
			b.WriteString(" " + o.valuePlaceholder)
		}
		if o.isRepeatable {
			b.WriteString(" …")
		}
		b.WriteByte('\n')
		writeWrappedParagraph(&b, o.helpText+" (default: "+o.defaultText+")")
	}

	io.WriteString(w, b.String())
}

// writeWrappedParagraph writes an indented paragraph.
func writeWrappedParagraph(b *strings.Builder, text string) {
	const indent = "        "
	col := 0
	for _, word := range strings.Fields(text) {
		switch {
		case col == 0:
			b.WriteString(indent)
			col = len(indent)
		case col+1+len(word) > usageWidth:
			b.WriteString("\n" + indent)
			col = len(indent)
		default:
			b.WriteByte(' ')
			col++
		}
		b.WriteString(word)
		col += len(word)
	}
	b.WriteByte('\n')
}
