package compare

import (
	"regexp"
	"slices"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/systems"
)

const natsSystem = "nats"

// installedNATS returns a standalone nats-server, or nil if none is installed.
func installedNATS(withTLS bool) *systems.System {
	s, err := systems.Load(natsSystem)
	if err != nil || s.Find() != nil {
		return nil
	}
	s.Name = "NATS " + natsVersion.FindString(s.What())
	s.Command = slices.Clone(s.Command[:slices.Index(s.Command, "--cluster_name")])
	if withTLS {
		cert, key := certs.Loopback().PEM()
		s.Command = append(s.Command, "--tls")
		addCertificate(s, "--tlscert", cert, "--tlskey", key)
	}
	return s
}

var natsVersion = regexp.MustCompile(`\d+(\.\d+)+`)
