package config

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
)

// reloadableFields names the fields of Config whose change does not by itself require a restart.
// They are the fields that a reload applies, those that ChangedForLater compares separately, and
// those that only describe where the configuration came from.
var reloadableFields = []string{
	"Realms", "RealmsSaid", "Histories", "Users", "Authenticators", "JWT", "Roles", "UnlistedRoles",
	"Anonymous", "AnonymousByListener", "AnonymousSaid", "Cert", "Key", "ClientCA",
	"ClientCACerts", "TLS", "LinkCert", "LinkKey", "LinkCA", "LinkCACerts", "LinkTLS", "ClusterKeyFile", "ClusterKey",
	"AcceptedKeys", "IdentityFile", "Identity", "Warnings", "Name", "NameSaid", "File", "Text", "IncludedFile",
	"IncludedText", "Overrides", "Guarded", "Plugins", "PluginsSaid", "httpProcedures", "Postgres", "adminTokens",
	"CallsSaid", "ConnectionsPerAddressSaid",
}

// ChangedForLater returns the keys of the options that differ between the two configurations and
// take effect only after a restart.
func (c *Config) ChangedForLater(other *Config) (keys []string) {
	// Generated names are random, so compare only a name that was set explicitly.
	if other.NameSaid && c.Name != other.Name {
		keys = append(keys, "name")
	}

	// Turning TLS on or off requires reopening the ports.
	if (c.Cert == "") != (other.Cert == "") {
		keys = append(keys, "cert")
	}
	if (c.LinkCert == "") != (other.LinkCert == "") {
		keys = append(keys, "link_cert")
	}
	if (c.ClusterKey == nil) != (other.ClusterKey == nil) {
		keys = append(keys, clusterKeyForm(c, other))
	}
	if !bytes.Equal(c.Identity, other.Identity) {
		keys = append(keys, identityForm(c, other))
	}
	if !reflect.DeepEqual(c.adminTokens, other.adminTokens) {
		keys = append(keys, adminTokenKey)
	}

	// For the pages of an embedded node, setting a limit to its default is a change too.
	if c.CallsSaid != other.CallsSaid && c.Limits.CallsPerSession == other.Limits.CallsPerSession {
		keys = append(keys, "limits.calls")
	}
	if c.ConnectionsPerAddressSaid != other.ConnectionsPerAddressSaid &&
		c.Limits.ConnectionsPerAddress == other.Limits.ConnectionsPerAddress {
		keys = append(keys, "limits.connections_per_address")
	}

	oldValue := reflect.ValueOf(*c)
	newValue := reflect.ValueOf(*other)
	for i := range oldValue.NumField() {
		name := oldValue.Type().Field(i).Name
		switch key := snakeCase(name); {
		case name == "Realms" && c.changesRealmOptions(other):
			keys = append(keys, key)
		case slices.Contains(reloadableFields, name) ||
			reflect.DeepEqual(oldValue.Field(i).Interface(), newValue.Field(i).Interface()):
			continue
		case slices.Contains(topLevelSections, key):
			keys = append(keys, changedKeysInSection(*c, *other, i, key)...)
		default:
			keys = append(keys, key)
		}
	}
	return keys
}

// ChangedByReload returns the sorted keys of the options that differ between the two configurations
// and that a reload applies.
func (c *Config) ChangedByReload(other *Config) (keys []string) {
	// The checksums cover credentials only if the secret is not empty. Any secret works here,
	// because these checksums never leave this function.
	dummySecret := []byte("local")
	oldChecksums := c.Shared(dummySecret)
	for key, checksum := range other.Shared(dummySecret) {
		if key == "histories" && checksum != oldChecksums[key] {
			keys = append(keys, "history")
		} else if IsReloadable(key) && checksum != oldChecksums[key] {
			keys = append(keys, key)
		}
	}

	for key, changed := range map[string]bool{
		"cert":            c.TLS != nil && other.TLS != nil && !sameTLS(c.TLS, other.TLS),
		"link_cert":       c.LinkTLS != nil && other.LinkTLS != nil && !sameTLS(c.LinkTLS, other.LinkTLS),
		httpProceduresKey: !reflect.DeepEqual(c.httpProcedures, other.httpProcedures),
		postgresKey:       c.Postgres != other.Postgres,
		clusterKeyForm(c, other): c.ClusterKey != nil && other.ClusterKey != nil &&
			(!bytes.Equal(c.ClusterKey, other.ClusterKey) ||
				!slices.EqualFunc(c.AcceptedKeys, other.AcceptedKeys, bytes.Equal)),
	} {
		if changed {
			keys = append(keys, key)
		}
	}

	slices.Sort(keys)
	return slices.Compact(keys)
}

// changedKeysInSection returns the keys in a section, such as limits.outbox, whose values differ
// between a and b. The field parameter is the index of the section's struct in Config. The option
// table can set an option but not read it. The function therefore resets each option to its default
// in both configurations, and checks whether fewer fields differ afterwards.
func changedKeysInSection(a, b Config, field int, section string) (keys []string) {
	countDifferences := func() (n int) {
		x := reflect.ValueOf(a).Field(field)
		y := reflect.ValueOf(b).Field(field)
		for i := range x.NumField() {
			if !reflect.DeepEqual(x.Field(i).Interface(), y.Field(i).Interface()) {
				n++
			}
		}
		return n
	}

	for _, o := range options {
		if !strings.HasPrefix(o.key, section+".") {
			continue
		}

		differencesBeforeReset := countDifferences()
		if err := o.set(&a, o.defaultText); err != nil {
			continue
		}
		if err := o.set(&b, o.defaultText); err != nil {
			continue
		}
		if countDifferences() < differencesBeforeReset {
			keys = append(keys, o.key)
		}
	}

	if countDifferences() > 0 {
		keys = append(keys, section)
	}
	return keys
}

// snakeCase converts a field name to its key in the file: AllowedOrigins becomes allowed_origins,
// and JWT becomes jwt.
func snakeCase(name string) string {
	var out []byte
	for i := range len(name) {
		c := name[i]
		if c >= 'A' && c <= 'Z' {
			if i > 0 && name[i-1] >= 'a' {
				out = append(out, '_')
			}
			c += 'a' - 'A'
		}
		out = append(out, c)
	}
	return string(out)
}

// clusterKeyForm returns the key under which a change of the cluster key is reported.
func clusterKeyForm(a, b *Config) string {
	if len(a.ClusterKeyFile)+len(b.ClusterKeyFile) == 0 {
		return clusterKeyKey
	}
	return clusterKeyKey + fileFormSuffix
}

// identityForm is like clusterKeyForm for the identity, which defaults to the cluster key.
func identityForm(a, b *Config) string {
	if a.IdentityFile+b.IdentityFile == "" && clusterKeyForm(a, b) == clusterKeyKey {
		return identityKey
	}
	return identityKey + fileFormSuffix
}
