package config

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func problemOf(t *testing.T, text string) string {
	t.Helper()
	if _, err := Parse([]string{"--config", testutil.TempFile(t, "k.yaml", text)}); err != nil {
		return err.Error()
	}
	return ""
}

func TestRefusesSecretsThatCannotOverlap(t *testing.T) {
	for credential, want := range map[string]string{
		"ticket: []":                         "ticket is empty",
		"scram: [a, b, c]":                   "at most two",
		"wampcra: [a, '']":                   "wampcra is empty",
		"wampcra: {key: []}":                 "key is empty",
		"wampcra: [a, {secret: b, salt: s}]": "same salt",
		"wampcra: [{secret: a, salt: s}, {secret: b, salt: s, keylen: 16}]": "same salt",
		"wampcra: [{secret: a, salt: s}, {secret: b, salt: s, keylen: 32}]": "",
		"scram: [a, {password: b, salt: c2FsdA==}]":                         "same salt",
		"scram: [a, {password: b, kdf: argon2id13}]":                        "same salt",
		"scram: [a, {password: b, iterations: 4096}]":                       "",
		"scram: {password: [a, b], kdf: argon2id13, memory: 64}":            "",
	} {
		got := problemOf(t, "roles: {r: []}\nusers: [{authid: a, role: r, "+credential+"}]")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got the problem %q, want %q", credential, got, want)
		}
	}
}

func TestSecretWithSeveralLinesIsRefusedOrKeptWhole(t *testing.T) {
	line := strings.Repeat("0123abcd", 8)
	for content, isRefused := range map[string]bool{
		line + "\n" + line + "\n":                         true,
		line + "\r\n" + strings.Repeat("A", 43) + "=\r\n": true,
		line + "\n\nshort":                                true,
		line + "\n" + strings.Repeat("A", 22) + "==\n":    false, // openssl rand -base64 64
		line + "\n\xff" + line:                            false, // binary
	} {
		file := testutil.TempFile(t, "secret", content)
		jwt := fmt.Sprintf("roles: {r: []}\njwt: {role: r, secret: {file: %q}}", file)
		user := fmt.Sprintf("roles: {r: []}\nusers: [{authid: a, role: r, scram: {file: %q}}]", file)

		for text, form := range map[string]string{jwt: "secret", user: "scram"} {
			got := problemOf(t, text)
			if strings.Contains(got, form+": [{file: NEW}, {file: OLD}]") != isRefused || strings.Contains(got, line) {
				t.Errorf("%q as %s: got the problem %q, want the right form without the secret: %v",
					content, form, got, isRefused)
			}
		}

		if !isRefused {
			secrets := fromText(t, jwt).JWT[0].Secrets
			if len(secrets) != 1 || string(secrets[0]) != strings.TrimRight(content, "\n") {
				t.Errorf("%q was not read as one secret", content)
			}
		}
	}
}

func TestReloadRefusesASecondLineInTheClusterKey(t *testing.T) {
	const key = "0123456789abcdef0123456789abcdef"
	file := testutil.TempFile(t, "cluster.key", key)
	args := []string{"--config", testutil.TempFile(t, "k.yaml", fmt.Sprintf("cluster_key_file: %q\n", file))}
	current := mustParse(t, args...)

	testutil.WriteFile(t, file, key+"\nfedcba9876543210fedcba9876543210\n")
	next := mustParse(t, args...)

	if err := current.MayBecome(&next); err == nil || !strings.Contains(err.Error(), "[CURRENT, NEXT]") {
		t.Errorf("the reload gave %v, want an error with the right form", err)
	}
}
