//go:build !slim

package main

import (
	"fmt"
	"strings"

	"kleeblatt/internal/node/scaffold"
)

// initFromCrossbar is init --crossbar.
func initFromCrossbar(io stdio, dir string, o scaffold.Options, file, salted string) error {
	// A kept configuration would not have the imported logins and rules.
	if o.HasConfig {
		return fmt.Errorf(
			"%s already has a %s: choose another directory, or omit --crossbar to add only missing secrets",
			dir, scaffold.ConfigFile)
	}

	imported, err := importCrossbar(file, salted, io.stdin)
	if err != nil {
		return err
	}

	setup, err := scaffold.NewFromCrossbar(o, imported)
	if err != nil {
		return &usageError{err.Error()}
	}

	w := io.stdout
	if err := writeSetup(w, dir, setup); err != nil {
		return err
	}

	fmt.Fprintf(w, "\n%s has the secrets of Crossbar's users, so keep it private.\n", scaffold.ConfigFile)
	if imported.Cert != "" {
		fmt.Fprintf(w, "The nodes and nginx need %q and %q on each of their machines.\n", imported.Cert, imported.Key)
	}
	for _, l := range setup.Unproxied {
		fmt.Fprintf(w, "\nnginx cannot replace %s, because %s. Connect to the nodes:\n  %s\n",
			l.Original, l.Reason, strings.Join(l.URLs, "\n  "))
	}

	fmt.Fprintf(w, "\nCheck the configuration:\n  cd %s\n  kleeblatt check %s\n",
		quotePath(dir), setup.Nodes[0].ConfigFile())
	fmt.Fprint(w, "\nStop Crossbar, and start the nodes:\n")
	printDeploymentSteps(w, setup.Nodes, o.Domain, false)
	return reportImport(io, imported)
}
