package lint

import (
	"go/ast"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// These tests check that the flags, configuration keys and functions named in the documentation
// exist, so that a rename cannot leave a page outdated.

var (
	pageFlag    = regexp.MustCompile(`(?:^|[^\w-])--([a-z][a-z0-9-]*)`)
	pageProgram = regexp.MustCompile(
		`\b(kleeblatt|podman|docker|openssl|curl|kubectl|systemctl|clang|pip|npm|certbot|makemigrations|pg_restore)\b`,
	)
	pageCode     = regexp.MustCompile("`([^`]+)`")
	pageOption   = regexp.MustCompile(`^(?:limits|cluster)\.[a-z_]+`)
	pageKey      = regexp.MustCompile(`^([a-z]+(?:_[a-z]+)*): |^([a-z]+(?:_[a-z]+)+)$`)
	pageTopKey   = regexp.MustCompile(`^([a-z][a-z_]*):(?: |$)`)
	pageFunction = regexp.MustCompile(`^([\w/.-]+\.go):(\w+)$`)
	nameInText   = regexp.MustCompile(`[a-z][a-z_]*`)
	argparseFlag = regexp.MustCompile(`\badd(?:_argument)?\("--([a-z-]+)"`)
	flagName     = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
)

// foreignWords lists names from other programs, such as nginx, Apache, nats-server and Crossbar,
// that pages may mention.
var foreignWords = map[string]bool{
	"server_name": true, "mod_proxy_http": true, "authorized_keys": true, "sync_interval": true,
	"mod_alias": true, "mod_asis": true, "mod_headers": true,
	"least_conn": true, "proxy_read_timeout": true, "mod_proxy_balancer": true, "mod_proxy_hcheck": true,
	"mod_lbmethod_byrequests": true,
}

// removedNames are no longer in the program. Only the changelog names them, in its upgrade steps.
var removedNames = strings.NewReplacer(
	"`reload_keeps_grants`", "", "`drain_closes_first`", "", "`failing_callee`", "", "`link_unencrypted`", "",
	"`limits.kept_topic_bytes`", "", "`limits.history_headroom`", "", "`kleeblatt.barrier`", "",
)

// programNames are the names that a page may use.
type programNames struct {
	flags   map[string]bool // of all commands
	options map[string]bool // configuration keys, including their section
	// words holds every name in the product's strings: nested keys, message options, features and
	// metrics.
	words map[string]bool
}

func TestPageNames(t *testing.T) {
	known := namesOf(t)
	if len(known.flags) < 80 || len(known.options) < 50 {
		t.Fatalf("found only %d flags and %d options: check how namesOf reads the sources",
			len(known.flags), len(known.options))
	}
	for _, page := range files(t, func(path string) bool { return strings.HasSuffix(path, ".md") }) {
		text := read(t, page)
		if page == "docs/CHANGELOG.md" {
			text = removedNames.Replace(text)
		}

		for _, fault := range known.faults(text) {
			t.Errorf("%s does not match the source: %s", page, fault)
		}
	}
}

// faults returns a message for each unknown name in page.
func (n *programNames) faults(page string) (faults []string) {
	block := "" // language of the current code block
	for _, line := range strings.Split(strings.ReplaceAll(page, "\\\n", " "), "\n") {
		if language, fence := strings.CutPrefix(line, "```"); fence {
			if block == "" {
				block = language + "."
			} else {
				block = ""
			}
			continue
		}
		for _, at := range pageFlag.FindAllStringSubmatchIndex(line, -1) {
			name := line[at[2]:at[3]]
			if before := pageProgram.FindAllString(line[:at[2]], -1); len(before) > 0 &&
				before[len(before)-1] != "kleeblatt" {
				continue // the flag of another program
			}
			if !n.flags[name] && !foreignWords[name] {
				faults = append(faults, "no command has the flag --"+name)
			}
		}
		if block == "yaml." {
			if m := pageTopKey.FindStringSubmatch(line); m != nil && !n.options[m[1]] {
				faults = append(faults, "the configuration has no key "+m[1])
			}
		}
		if block != "" || strings.HasPrefix(line, "    ") {
			continue
		}
		for _, m := range pageCode.FindAllStringSubmatch(line, -1) {
			if fault := n.fault(m[1]); fault != "" {
				faults = append(faults, fault)
			}
		}
	}
	return faults
}

// fault returns the problem with an inline code span, or "" if there is none.
func (n *programNames) fault(code string) string {
	if key := pageOption.FindString(code); key != "" && !n.options[key] {
		return "the configuration has no key " + key
	}
	if m := pageKey.FindStringSubmatch(code); m != nil {
		if name := m[1] + m[2]; !n.words[name] && !foreignWords[name] {
			return "nothing in the program is called " + name
		}
	}
	if m := pageFunction.FindStringSubmatch(code); m != nil && !hasFunction(m[1], m[2]) {
		return m[1] + " has no function " + m[2]
	}
	return ""
}

func hasFunction(path, name string) bool {
	b, err := os.ReadFile(filepath.Join(root, path))
	return err == nil && regexp.MustCompile(`(?m)^func (\([^)]*\) )?`+name+`\b`).Match(b)
}

// namesOf collects the known names from the sources: the options table, the keys that exist only in
// the configuration file, and the flags of every command.
func namesOf(t *testing.T) *programNames {
	k := &programNames{
		flags:   map[string]bool{"config": true, "help": true},
		options: map[string]bool{"limits": true, "cluster": true},
		words:   map[string]bool{},
	}
	for _, path := range files(t, func(p string) bool {
		return under(p, "transport/python/src") && strings.HasSuffix(p, ".py")
	}) {
		for _, word := range nameInText.FindAllString(read(t, path), -1) {
			k.words[word] = true
		}
	}
	isScript := func(p string) bool {
		return underAny(p, []string{"chaos", "docs/examples"}) && strings.HasSuffix(p, ".py")
	}
	for _, path := range files(t, isScript) {
		for _, m := range argparseFlag.FindAllStringSubmatch(read(t, path), -1) {
			k.flags[m[1]] = true
		}
	}
	for _, s := range sources(t, func(p string) bool { return !isTest(p) }, 0) {
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.BasicLit:
				if under(s.path, "chaos") && !under(s.path, "chaos/clients") {
					break
				}
				for _, word := range nameInText.FindAllString(textOf(n), -1) {
					k.words[word] = true
				}
			case *ast.KeyValueExpr:
				if key, ok := n.Key.(*ast.Ident); ok && key.Name == "key" &&
					s.path == "internal/node/config/options.go" {
					k.option(textOf(n.Value))
				}
			case *ast.ValueSpec: // const usersKey = "users"
				if strings.HasSuffix(n.Names[0].Name, "Key") && len(n.Values) == 1 &&
					under(s.path, "internal/node/config") {
					k.options[textOf(n.Values[0])] = true
				}
			case *ast.CallExpr:
				if underAny(s.path, []string{"cmd", "chaos"}) {
					k.defined(n)
				}
			}
			return true
		})
	}
	return k
}

// option records a configuration key and its flag. For example, limits.outbox is --limit-outbox,
// and cluster.retain is --retain.
func (n *programNames) option(key string) {
	n.options[key] = true
	flag := strings.TrimPrefix(strings.Replace(key, "limits.", "limit-", 1), "cluster.")
	n.flags[strings.ReplaceAll(flag, "_", "-")] = true
}

// defined records the flag name if call resembles a flag definition, such as fs.String(name,
// default, usage) or fs.StringVar(&v, name, default, usage).
func (n *programNames) defined(call *ast.CallExpr) {
	at := 0
	if method, ok := call.Fun.(*ast.SelectorExpr); ok && strings.HasSuffix(method.Sel.Name, "Var") {
		at = 1
	}
	if len(call.Args) >= 3 {
		if name := textOf(call.Args[at]); flagName.MatchString(name) {
			n.flags[name] = true
		}
	}
}

// textOf returns the value of a string literal, or "" for any other expression.
func textOf(n ast.Expr) string {
	if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
		text, _ := strconv.Unquote(l.Value)
		return text
	}
	return ""
}

// TestUnknownPageNamesAreDetected runs the name check on known good and bad pages.
func TestUnknownPageNamesAreDetected(t *testing.T) {
	k := &programNames{
		flags: map[string]bool{"data": true}, options: map[string]bool{"data": true, "limits.rate": true},
		words: map[string]bool{"data": true, "x_barrier": true},
	}
	for page, faults := range map[string]int{
		"kleeblatt serve --data DIR":                              0,
		"kleeblatt serve --date DIR":                              1,
		"use `--date`":                                            1,
		"    docker stop --time 20":                               0,
		"    docker run kleeblatt --date":                         1,
		"    openssl req \\\n  --date":                            0,
		"`limits.rate`, `x_barrier`, `data: DIR`":                 0,
		"`limits.rates`":                                          1,
		"`no_such_key`":                                           1,
		"`date: DIR`":                                             1,
		"```yaml\ndata: DIR\n```":                                 0,
		"```yaml\ndate: DIR\n```":                                 1,
		"```nginx\ndate: DIR\n```":                                0,
		"`internal/testing/lint/pagenames_test.go:TestPageNames`": 0,
		"`internal/testing/lint/pagenames_test.go:TestPageNose`":  1,
	} {
		if got := k.faults(page); len(got) != faults {
			t.Errorf("%q: %q, want %d", page, got, faults)
		}
	}
}
