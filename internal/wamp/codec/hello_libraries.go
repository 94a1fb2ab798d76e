package codec

import (
	"bytes"
	"strings"

	"kleeblatt/internal/wamp"
)

// autobahnFeatures is the feature list of autobahn-js 0.9, which its later versions and thruway.js
// extend.
const autobahnFeatures = `caller.caller_identification caller.progressive_call_results
	callee.caller_identification callee.pattern_based_registration callee.shared_registration
	callee.progressive_call_results callee.registration_revocation
	publisher.publisher_identification publisher.subscriber_blackwhite_listing publisher.publisher_exclusion
	subscriber.publisher_identification subscriber.pattern_based_subscription subscriber.subscription_revocation `

// nonReconnectingLibraries lists the libraries that do not reconnect after GOODBYE. Each is
// recognised by the prefix of its agent, ignoring case, or by its exact feature list if it sends no
// agent.
var nonReconnectingLibraries = [...]struct {
	agent    string
	features FeatureChecksum
}{
	{agent: "Wampy.js"},
	{agent: "Jawampa"},
	{features: featureDigest(autobahnFeatures)}, // autobahn-js 0.9
	{features: featureDigest(autobahnFeatures + "caller.call_canceling")},                       // autobahn-js 18 to 26
	{features: featureDigest(autobahnFeatures + "caller.call_canceling callee.call_canceling")}, // thruway.js 2
}

func featureDigest(features string) (digest FeatureChecksum) {
	for f := range strings.FieldsSeq(features) {
		role, name, _ := strings.Cut(f, ".")
		digest.Add(role, []byte(name))
	}
	return digest
}

// TakesGoodbyeAsFinal reports whether the client's library reconnects after a lost connection, but
// not after GOODBYE or ABORT.
func (h *Hello) TakesGoodbyeAsFinal() bool {
	for _, library := range nonReconnectingLibraries {
		n := len(library.agent)
		matchesFeatures := n == 0 && library.features == h.FeatureChecksum
		matchesAgent := n > 0 && len(h.Agent) >= n && bytes.EqualFold(h.Agent[:n], []byte(library.agent))
		if matchesFeatures || matchesAgent {
			return true
		}
	}
	return false
}

// IsFromOwnClient reports whether one of kleeblatt's clients has sent h. A program may set its
// own agent, so its client is recognised by the features that it has announced since release 0.13.
// The sidecar passes on its program's agent and features.
func (h *Hello) IsFromOwnClient() bool {
	return bytes.HasPrefix(h.Agent, []byte("kleeblatt")) || h.hasOwnFeatures()
}

// SendsPings reports whether h may be from the Python client, whatever its agent. That client pings
// without subscribing to kleeblatt.session.on_large, because it sees the progress of a large
// message.
func (h *Hello) SendsPings() bool { return string(h.Agent) == "kleeblatt-python" || h.hasOwnFeatures() }

func (h *Hello) hasOwnFeatures() bool {
	const features = wamp.FeatureStoredValue | wamp.FeatureLimitChanges
	return h.Roles.SubscriberFeatures&features == features
}
