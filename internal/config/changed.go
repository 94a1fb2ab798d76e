package config

import (
	"bytes"
	"reflect"
	"slices"
)

// governed are the fields that a node takes over while it runs, and those that say nothing of what it is to
// do.
var governed = []string{"Users", "Authenticators", "JWT", "Roles", "UnlistedRoles", "ReloadKeepsGrants", "Anonymous", "AnonymousSaid", "Cert", "Key", "ClientCA", "TLS", "LinkCert", "LinkKey", "LinkCA", "LinkTLS", "ClusterKeyFile", "ClusterKey", "AcceptedKeys", "IdentityFile", "Identity", "Warnings", "Name", "File", "Text", "Guarded", "Plugins", "Judged"}

// ChangedForLater names the options in which another configuration differs, and which count only when the
// node is started again.
func (c *Config) ChangedForLater(other *Config) (keys []string) {
	// open ports begin or cease to speak TLS only when they are opened again
	if (c.Cert == "") != (other.Cert == "") {
		keys = append(keys, "cert")
	}
	if (c.LinkCert == "") != (other.LinkCert == "") {
		keys = append(keys, "link_cert")
	}
	if (c.ClusterKey == nil) != (other.ClusterKey == nil) {
		keys = append(keys, "cluster_key_file")
	}
	if !bytes.Equal(c.Identity, other.Identity) {
		keys = append(keys, "identity_file")
	}
	was, is := reflect.ValueOf(*c), reflect.ValueOf(*other)
	for i := range was.NumField() {
		name := was.Type().Field(i).Name
		if !slices.Contains(governed, name) && !reflect.DeepEqual(was.Field(i).Interface(), is.Field(i).Interface()) {
			keys = append(keys, snake(name))
		}
	}
	return keys
}

// snake writes a field's name as the file does: AllowedOrigins is allowed_origins, and JWT is jwt.
func snake(name string) string {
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
