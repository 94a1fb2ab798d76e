//go:build slim

package node

import (
	"kleeblatt/internal/alarm"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
)

// tokens and issuer are nothing in a slim build, which takes no configuration with JSON Web Tokens.
type (
	tokens struct{}
	issuer struct{}
)

func (*tokens) newIssuer(*config.Config) (*issuer, error) { return nil, nil }

func (*issuer) of(string) *auth.Tokens { return nil }

func (*tokens) take(*Node, *issuer) {}

func (*tokens) badKeyFiles() []alarm.BadFile { return nil }
