// Package config builds the configuration of a node from flags, environment variables and a YAML
// file.
//
// One option table (options.go) defines the flags of "kleeblatt serve", the keys of the YAML file
// and the help text. For example, the flag --slow-consumer is the key slow_consumer, and
// --limit-outbox is outbox under limits. A repeatable flag is a list in the file. Flags override
// the environment, which overrides the file, which overrides the file that it includes. A list is
// replaced as a whole. The file can refer to variables (yaml_variables.go), and the node's own
// secrets have keys and variables, but no flags (secrets.go).
//
//	flags       ──┐
//	environment ──┼─► assignments (value, location) ──► set ──► computed defaults ──► validate ──► Config
//	YAML file   ──┘                                      └─────────── problems ◄─────────┘
//
// The package never silently clamps or ignores a value. It reports all unknown keys, invalid values
// and failed checks at once, each with its line. The checks protect the operator: an address that
// other machines can reach requires logins, rules or a key (auth_open.go, cluster_access.go).
//
// A file has the same meaning regardless of the editor that saved it. textfile.Decode handles
// encodings and line endings, yamlNormalizer repairs indentation and quotes, and yamlExpander
// resolves anchors, aliases and merge keys. A missing value never grants access: values_onoff.go
// lists the words that turn an option off, and Config.MayBecome rejects a reloaded configuration
// whose omissions would grant more access.
//
// A per-realm setting is parsed in realms.go. internal/route describes how it reaches the
// workers.
//
// A Config is immutable once it is built. The package starts no goroutines.
package config
