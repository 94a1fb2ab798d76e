package mutants

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// All mutants are compiled into one program, because a build takes longer than most runs. A
// function with a mutant begins with a changed copy of itself, which runs instead if mutantVariable
// selects it. The files reach the compiler as an overlay, so the module stays unchanged.

// mutantVariable is the environment variable with the description of the active mutant.
const mutantVariable = "KLEEBLATT_MUTANT"

// mutantSwitchSource is added to each package with a mutant, after a package clause.
const mutantSwitchSource = `
import "os"

var activeMutant = os.Getenv("` + mutantVariable + `")
`

// insertion is the text that adds a mutant to its file.
type insertion struct {
	packageName string
	offset      int
	text        string
}

// insertionInto returns the insertion for the source of the mutant's file.
func (m *mutant) insertionInto(source string) (insertion, error) {
	if n := strings.Count(source, m.originalText); n != 1 {
		return insertion{}, fmt.Errorf("the file has %q %d times, want once", m.originalText, n)
	}

	mutated := strings.Replace(source, m.originalText, m.replacementText, 1)
	file, err := parser.ParseFile(token.NewFileSet(), m.file, mutated, parser.SkipObjectResolution)
	if err != nil {
		return insertion{}, err
	}

	offset := func(p token.Pos) int { return int(p - file.FileStart) }
	for _, d := range file.Decls {
		f, ok := d.(*ast.FuncDecl)
		if !ok || f.Body == nil {
			continue
		}

		start, end := offset(f.Body.Lbrace)+1, offset(f.Body.Rbrace)
		containsChange := strings.HasPrefix(source, mutated[:start]) && strings.HasSuffix(source, mutated[end:])
		if containsChange {
			call := callOfCopy(f, func(n ast.Node) string { return mutated[offset(n.Pos()):offset(n.End())] })
			return insertion{
				file.Name.Name, start, fmt.Sprintf("\nif activeMutant == %q {\n%s\n}\n", m.bugDescription, call),
			}, nil
		}
	}
	return insertion{}, errors.New("the change must be within the body of one function")
}

// callOfCopy returns statements that run a copy of f with f's arguments, and return its results.
func callOfCopy(f *ast.FuncDecl, textOf func(ast.Node) string) string {
	var parameters, arguments string
	for _, field := range f.Type.Params.List {
		for _, name := range field.Names {
			if name.Name != "_" {
				parameters += name.Name + " " + textOf(field.Type) + ","
				arguments += name.Name
				if _, isVariadic := field.Type.(*ast.Ellipsis); isVariadic {
					arguments += "..."
				}
				arguments += ","
			}
		}
	}

	if f.Type.Results == nil {
		return fmt.Sprintf("func(%s) %s(%s)\nreturn", parameters, textOf(f.Body), arguments)
	}
	return fmt.Sprintf("return func(%s) %s %s(%s)", parameters, textOf(f.Type.Results), textOf(f.Body), arguments)
}

// mutatedSources returns the files that add the mutants to the module at root, by their paths in
// it.
func mutatedSources(root string, mutants []mutant) (map[string]string, error) {
	sources := map[string]string{}
	insertions := map[string][]insertion{}
	var failures []error
	for _, m := range mutants {
		source, readErr := os.ReadFile(filepath.Join(root, m.file))
		x, err := m.insertionInto(string(source))
		err = cmp.Or(readErr, err)
		if err != nil {
			failures = append(failures, fmt.Errorf("cannot plant %q in %s: %w", m.bugDescription, m.file, err))
			continue
		}

		sources[m.file] = string(source)
		insertions[m.file] = append(insertions[m.file], x)
		sources[path.Join(path.Dir(m.file), "active_mutant.go")] = "package " + x.packageName + mutantSwitchSource
	}

	// Insert from the end of each file, so that the remaining offsets stay valid.
	for file, list := range insertions {
		slices.SortStableFunc(list, func(a, b insertion) int { return b.offset - a.offset })
		for _, x := range list {
			sources[file] = sources[file][:x.offset] + x.text + sources[file][x.offset:]
		}
	}
	return sources, errors.Join(failures...)
}

// writeOverlay writes the sources to dir, and returns the file for the flag -overlay of a go
// command in the module's root.
func writeOverlay(dir string, sources map[string]string) (name string, err error) {
	replacements := map[string]string{}
	for file, source := range sources {
		replacements[file] = filepath.Join(dir, strings.ReplaceAll(file, "/", "-"))
		if err := os.WriteFile(replacements[file], []byte(source), 0o644); err != nil {
			return "", err
		}
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replacements})
	if err != nil {
		return "", err
	}
	name = filepath.Join(dir, "overlay.json")
	return name, os.WriteFile(name, overlay, 0o644)
}
