package scaffold

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"strings"

	"kleeblatt/gossip/swim"
)

// This file chooses the names that must differ if two set-ups share a machine and one nginx.

// LocalDomain is the domain of a set-up for development.
const LocalDomain = "localhost"

// maxNginxLabelBytes keeps the longest variable within the 46 bytes that nginx accepts with its
// default variables_hash_bucket_size.
const maxNginxLabelBytes = 46 - len("kleeblatt") - len("__last_tried")

var (
	// nginxNamePattern matches the upstream, its zone and the variables of the template. The named
	// locations are local to their server block.
	nginxNamePattern = regexp.MustCompile(`(upstream |zone |https?://|\$)kleeblatt`)
	notAlphanumeric  = regexp.MustCompile(`[^a-z0-9]`)
)

// nodeName returns a node's name in the cluster, such as n1.app.example for n1.
func (o Options) nodeName(shortName string) string {
	if o.Domain == LocalDomain {
		return shortName
	}

	name := shortName + "." + o.Domain
	if len(name) > swim.NameMax {
		return withChecksum(name, o.Domain, swim.NameMax)
	}
	return name
}

// qualifyNginxNames adds the domain, or else the directory's name, to the names that an nginx
// configuration shares with the others in the same http block.
func (o Options) qualifyNginxNames(conf string) string {
	site := strings.ToLower(o.Domain)
	if o.Domain == LocalDomain {
		site = o.DirName
	}

	// The checksum distinguishes a-b.example from a.b.example.
	label := notAlphanumeric.ReplaceAllString(strings.ToLower(site), "_")
	if len(label) > maxNginxLabelBytes || strings.ReplaceAll(label, "_", ".") != site {
		label = withChecksum(label, site, maxNginxLabelBytes)
	}
	return nginxNamePattern.ReplaceAllString(conf, "${0}_"+label)
}

// withChecksum appends the checksum of original to as much of name as fits into maxBytes.
func withChecksum(name, original string, maxBytes int) string {
	suffix := fmt.Sprintf("_%08x", crc32.ChecksumIEEE([]byte(original)))
	return name[:min(len(name), maxBytes-len(suffix))] + suffix
}
