package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
)

// The node's own secrets have two forms each: cluster_key holds the secret, and cluster_key_file
// names a file with it. The two forms are one setting, so either overrides the other from an
// earlier source.

const (
	clusterKeyKey = "cluster_key"
	identityKey   = "identity"
	adminTokenKey = "admin_token"
	// fileFormSuffix turns the key of a secret into that of its file.
	fileFormSuffix = "_file"
)

// secretOptions are not in the option table, because they have no flags: other users can read a
// process's arguments. Their values stay in parser.rawValues until all sources have been applied.
var secretOptions = []option{
	{key: clusterKeyKey, isRepeatable: true, set: rejectRedactedSecret},
	{key: identityKey, set: rejectRedactedSecret},
	{key: adminTokenKey, set: rejectRedactedSecret},
}

// optionsWithVariables lists everything that a KLEEBLATT_* variable can set.
var optionsWithVariables = slices.Concat(options, secretOptions)

func rejectRedactedSecret(_ *Config, value string) error {
	if value == redactedSecret {
		return fmt.Errorf("this value was redacted by kleeblatt check: replace %s with the secret", redactedSecret)
	}
	return nil
}

func findSecretOption(key string) *option {
	for i := range secretOptions {
		if secretOptions[i].key == key {
			return &secretOptions[i]
		}
	}
	return nil
}

func (r *yamlReader) readSecretOption(o *option, at location, n ast.Node) {
	// A secret may contain commas. Only the option's own variable is a list, as it is when the file
	// does not name it.
	if r.parser.variableReferences[n].name == o.envVarName() && r.maybeReadListVariable(o, at, n) {
		return
	}

	values := []ast.Node{n}
	if list, ok := n.(*ast.SequenceNode); ok && o.isRepeatable && len(list.Values) > 0 {
		values = list.Values
	}
	for _, v := range values {
		r.assignments = append(r.assignments,
			optionAssignment{option: o, value: string(r.readRawSecret(o.key, at, v)), location: at})
	}
}

// overrideOtherSecretForms unsets one form of each secret whose other form is among the assignments
// of one source.
func (p *parser) overrideOtherSecretForms(as []optionAssignment) {
	indexOf := func(key string) int {
		return slices.IndexFunc(as, func(a optionAssignment) bool { return a.option.key == key })
	}
	for _, o := range secretOptions {
		fileKey := o.key + fileFormSuffix
		switch secret, file := indexOf(o.key), indexOf(fileKey); {
		case secret >= 0 && file >= 0:
			p.addProblem(as[secret].location, "both %s and %s (%s) are set: remove one of them",
				o.key, fileKey, as[file].location)
		case secret >= 0:
			p.unsetOption(fileKey, as[secret].location)
		case file >= 0:
			p.unsetOption(o.key, as[file].location)
		}
	}
}

func (p *parser) unsetOption(key string, overriddenAt location) {
	p.recordOverride(key, overriddenAt)
	p.clearOption(key)
	delete(p.locationsByKey, key)
	delete(p.rawValues, key)
}

// secretForm returns the key of the form in which a secret is set, or "" if it is not set.
func (p *parser) secretForm(key string) string {
	for _, form := range []string{key, key + fileFormSuffix} {
		if len(p.rawValues[form]) > 0 {
			return form
		}
	}
	return ""
}

func (p *parser) loadClusterKeys() {
	c := &p.config
	for i, key := range p.loadSharedSecrets(clusterKeyKey, c.ClusterKeyFile) {
		if i == 0 {
			c.ClusterKey = key
		} else {
			c.AcceptedKeys = append(c.AcceptedKeys, key)
		}
	}

	var identityFiles []string
	if c.IdentityFile != "" {
		identityFiles = []string{c.IdentityFile}
	}
	switch identities := p.loadSharedSecrets(identityKey, identityFiles); {
	case len(identities) > 0:
		c.Identity = identities[0]
	case len(c.AcceptedKeys) > 0:
		form := p.secretForm(clusterKeyKey)
		setting := "--identity-file FILE"
		if form == clusterKeyKey {
			setting = identityKey
		}
		p.addProblem(p.locationOf(form, 1),
			"before you rotate the cluster key, set %s to a copy of the current key on all nodes. "+
				"Otherwise the IDs that clients hold, which are derived from that secret, would change", setting)
	default:
		c.Identity = c.ClusterKey
	}
}

// loadSharedSecrets returns the values of a secret that all nodes share, in whichever form it is
// set.
func (p *parser) loadSharedSecrets(key string, files []string) (secrets [][]byte) {
	for i, value := range p.rawValues[key] {
		secret, err := parseKeyOrToken("key", value)
		if err != nil {
			p.addProblem(p.locationOf(key, i), "%v", err)
		}
		secrets = append(secrets, secret)
	}

	for i, file := range files {
		secret, err := readKeyOrTokenFile("key", file)
		if err != nil {
			p.addProblem(p.locationOf(key+fileFormSuffix, i), "%v", err)
		} else if remedy := worldReadableRemedy(file); remedy != "" {
			warning := fmt.Sprintf("the %s file is world-readable: %s", strings.ReplaceAll(key, "_", " "), remedy)
			p.config.Warnings = append(p.config.Warnings, warning)
		}
		secrets = append(secrets, secret)
	}
	return secrets
}

// parseKeyOrToken is like readKeyOrTokenFile for the secret itself. Both trim white space, so nodes
// may use either form.
func parseKeyOrToken(kind, value string) ([]byte, error) {
	secret := strings.TrimSpace(value)
	if len(secret) < minClusterKeyBytes || len(secret) > maxClusterKeyBytes {
		return nil, fmt.Errorf(
			"the %s has %d bytes, but needs %d to %d. Generate one with: head -c 32 /dev/urandom | base64",
			kind, len(secret), minClusterKeyBytes, maxClusterKeyBytes)
	}
	return []byte(secret), nil
}
