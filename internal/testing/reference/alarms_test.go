package reference

import (
	"fmt"
	"go/ast"
	"regexp"
	"strings"
)

const alarmFolder = "internal/ops/alarm"

// remedyCommand matches a command that a remedy introduces with a colon, up to the sentence's end.
var remedyCommand = regexp.MustCompile(`: ((?:kleeblatt|SELECT|DELETE) .*?)(\. |$)`)

// remedyPhrases marks the names in remedies that look like ordinary words, as codePhrases does in
// help texts.
var remedyPhrases = []string{
	"the `advertise` setting", "Set `advertise`", "If `gossip`, `link` or `advertise`", "set `zone`", "`jwt`",
	"`keys`, `discovery` and `ca`", "setting `users`", "setting `workers`", "setting `postgres`", "`LimitNOFILE`",
	"`ulimit -n`", "run `kleeblatt backup`", "run `kleeblatt restore`", "`store.db.aside-N`",
	"`{uri: kleeblatt.token.revoke, allow: call}`",
}

// severity starts the section of the alarms whose rules have the named severity.
func (g *generator) severity(name string) string {
	g.sectionSeverity = g.textOf(alarmFolder, name)
	return ""
}

// remedy formats the advice that a node gives with an alarm. It fails if the alarm does not exist,
// or belongs in the section of another severity.
func (g *generator) remedy(alarm string) (string, error) {
	rule := g.alarmRule(alarm)
	if rule == nil {
		return "", fmt.Errorf("there is no alarm %s", alarm)
	}
	if severity := g.text(rule["severity"]); severity != g.sectionSeverity {
		return "", fmt.Errorf("the alarm %s has the severity %s, so move its section", alarm, severity)
	}
	return "**Remedy:** " + remedyProse(g.text(rule["remedyText"])), nil
}

// alarmRule returns the fields of an alarm's rule by name, or nil if there is no such alarm.
func (g *generator) alarmRule(alarm string) (found map[string]ast.Expr) {
	inspect(g.source, alarmFolder, func(literal *ast.CompositeLit) {
		fields := map[string]ast.Expr{}
		for _, e := range literal.Elts {
			if kv, ok := e.(*ast.KeyValueExpr); ok {
				if key, ok := kv.Key.(*ast.Ident); ok {
					fields[key.Name] = kv.Value
				}
			}
		}

		if fields["remedyText"] != nil && g.text(fields["name"]) == alarm {
			found = fields
		}
	})
	return found
}

// remedyProse converts the plain text of a remedy to one line of Markdown.
func remedyProse(text string) string {
	text = remedyCommand.ReplaceAllString(text, ": `$1`$2")
	text = strings.NewReplacer("run: ", "run ", "with: ", "with ").Replace(text)

	for _, phrase := range remedyPhrases {
		text = strings.ReplaceAll(text, strings.ReplaceAll(phrase, "`", ""), phrase)
	}
	return sentence(text)
}
