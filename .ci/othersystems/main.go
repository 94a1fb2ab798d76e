package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// listed is what go list tells of a package, or of one as it is for a test.
type listed struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // what an import means here, where that is another package than its name says
	Module          *struct {
		Main      bool
		GoVersion string
	}
	Error *struct{ Err string }
}

// imports are the packages that were checked, as one of them imports them.
type imports struct {
	checked map[string]*types.Package
	renamed map[string]string
}

func (i imports) Import(path string) (*types.Package, error) {
	if to := i.renamed[path]; to != "" {
		path = to
	}
	switch p := i.checked[path]; {
	case path == "unsafe":
		return types.Unsafe, nil
	case p == nil:
		return nil, errors.New("go list does not know " + path)
	default:
		return p, nil
	}
}

func main() {
	var all sync.WaitGroup
	faults := make([][]error, len(os.Args)-1)
	for i, system := range os.Args[1:] {
		all.Go(func() { faults[i] = check(system) })
	}
	all.Wait()
	status := 0
	told := map[string]bool{} // a package is checked alone, and again with its tests
	for i, list := range faults {
		for _, err := range list {
			if text := fmt.Sprintf("%s: %v", os.Args[i+1], err); !told[text] {
				told[text] = true
				fmt.Println(text)
			}
			status = 1
		}
	}
	os.Exit(status)
}

// check type-checks the module for a target, which is SYSTEM (on amd64) or SYSTEM/ARCH.
func check(target string) (faults []error) {
	system, arch, given := strings.Cut(target, "/")
	if !given {
		arch = "amd64"
	}
	list := exec.Command("go", "list", "-deps", "-test", "-e", "-json=ImportPath,Dir,GoFiles,ImportMap,Module,Error", "./...")
	list.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0")
	list.Stderr = os.Stderr
	out, err := list.StdoutPipe()
	if err == nil {
		err = list.Start()
	}
	if err != nil {
		return []error{err}
	}
	checked, set, mine := map[string]*types.Package{}, token.NewFileSet(), 0
	for told := json.NewDecoder(out); ; {
		var p listed
		if err := told.Decode(&p); err == io.EOF {
			break
		} else if err != nil {
			return append(faults, err)
		}
		if p.Error != nil {
			faults = append(faults, errors.New(p.ImportPath+": "+p.Error.Err))
		}
		if p.ImportPath == "unsafe" || strings.HasSuffix(p.ImportPath, ".test") {
			continue // the compiler's own, and a test's main function, which only go test writes
		}
		own := p.Module != nil && p.Module.Main
		config := types.Config{
			Importer: imports{checked, p.ImportMap}, IgnoreFuncBodies: !own, Sizes: types.SizesFor("gc", arch),
			Error: func(err error) {
				if own {
					faults = append(faults, err)
				}
			},
		}
		if p.Module != nil {
			config.GoVersion = "go" + p.Module.GoVersion
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(set, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				faults = append(faults, err)
				continue
			}
			files = append(files, file)
		}
		path, _, _ := strings.Cut(p.ImportPath, " ")
		checked[p.ImportPath], _ = config.Check(path, set, files, nil)
		if own {
			mine++
		}
	}
	if err := list.Wait(); err != nil {
		faults = append(faults, err)
	}
	if mine == 0 {
		faults = append(faults, errors.New("no package was checked"))
	}
	fmt.Printf("%s: %d packages, %d of them of this module, its tests counted apart\n", target, len(checked), mine)
	return faults
}
