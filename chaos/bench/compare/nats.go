package compare

import (
	"regexp"
	"slices"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/systems"
)

// The values of program.system for core NATS and for JetStream.
const natsSystem, jetStreamSystem = "nats", "jetstream"

// installedNATSCluster returns the nodes of a NATS cluster, or nil if nats-server is not installed.
func installedNATSCluster() *systems.System {
	s, err := systems.Load(natsSystem)
	if err != nil || s.Find() != nil {
		return nil
	}
	s.Name = "NATS " + natsVersion.FindString(s.What())
	return s
}

// installedNATS returns a standalone nats-server, or nil if none is installed.
func installedNATS(withTLS bool) *systems.System {
	s := installedNATSCluster()
	if s == nil {
		return nil
	}

	s.Command = slices.Clone(s.Command[:slices.Index(s.Command, "--cluster_name")])
	if withTLS {
		cert, key := certs.Loopback().PEM()
		s.Command = append(s.Command, "--tls")
		addCertificate(s, "--tlscert", cert, "--tlskey", key)
	}
	return s
}

// installedJetStream is like installedNATS, with JetStream.
func installedJetStream(withTLS bool) *systems.System {
	s := installedNATS(withTLS)
	if s != nil {
		s.Name = "JetStream " + natsVersion.FindString(s.Name)
		s.Command = append(s.Command, "--jetstream", "--store_dir", "{dir}")
	}
	return s
}

var natsVersion = regexp.MustCompile(`\d+(\.\d+)+`)
