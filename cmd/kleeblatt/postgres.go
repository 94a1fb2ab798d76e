//go:build !slim

package main

import (
	"context"
	"fmt"

	"kleeblatt/internal/node/pgrelay"
)

var postgresSchemaCommand = &command{
	name:    "postgres-schema",
	summary: "print the SQL that lets a transaction publish and recheck",
	help: `
Run the output in your application's database, as one of its migrations. It needs no superuser, and can be repeated.
`,
}

func init() { postgresSchemaCommand.run = runPostgresSchema }

func runPostgresSchema(_ context.Context, args []string, io stdio) error {
	args, err := parseFlags(postgresSchemaCommand.newFlagSet(io), args)
	if err != nil {
		return err
	}
	if len(args) > 0 {
		return usageErrorf("postgres-schema takes no arguments: pass its output to psql or to your migrations")
	}
	_, err = fmt.Fprint(io.stdout, pgrelay.Schema)
	return err
}
