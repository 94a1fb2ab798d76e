package tables

import (
	"maps"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// In Crossbar-compatible realms, a session has additional details about its client and connection.
// They are replicated as a separate wire.ClientInfo element.

// clientDetails holds the additional details of a session, as a dict in MessagePack.
type clientDetails struct {
	msgpackDict string
	node        route.NodeSlot
}

// addLocalDetails stores the additional details of a local session, and proposes their element. It
// is called before the session's own element is proposed, so that peers have the details when the
// session joins.
func (d *Directory) addLocalDetails(k sessionKey, dict string, out []Effect) []Effect {
	d.sessionsByRealm[k.realmIndex].clientDetailsByID[k.session] = clientDetails{msgpackDict: dict}
	return d.replicateDetails(k, true, dict, out)
}

// removeLocalDetails proposes to remove the element with a local session's additional details. It
// is called after the removal of the session's own element has been proposed.
func (d *Directory) removeLocalDetails(k sessionKey, out []Effect) []Effect {
	if x, ok := d.sessionsByRealm[k.realmIndex].clientDetailsByID[k.session]; ok {
		return d.replicateDetails(k, false, x.msgpackDict, out)
	}
	return out
}

// replicateDetails proposes to add or remove the element with a session's additional details,
// unless this node does not replicate its sessions. The directory does not wait for the proposal's
// result.
func (d *Directory) replicateDetails(k sessionKey, add bool, dict string, out []Effect) []Effect {
	if d.localOnly {
		return out
	}

	d.lastProposalID++
	e := wire.AppendClientInfo(nil, d.realms.At(k.realmIndex).Name, k.session, []byte(dict))
	return append(out, Effect{
		Kind:  TxPropose,
		Token: d.lastProposalID | directoryProposalBit,
		Op:    SetChange{Add: add, Element: string(e)},
	})
}

// addRemoteDetails stores the details of a remote session, which arrive before the session's
// element.
func (d *Directory) addRemoteDetails(node route.NodeSlot, realm int, e *wire.Element) {
	if x, known := d.sessionsByRealm[realm].byID.lookup(e.Session); !known || x.node == node {
		d.sessionsByRealm[realm].clientDetailsByID[e.Session] = clientDetails{e.ClientDetails, node}
	}
}

// removeRemoteDetails undoes addRemoteDetails. Usually removeSession has already removed the
// details.
func (d *Directory) removeRemoteDetails(node route.NodeSlot, realm int, e *wire.Element) {
	if x := d.sessionsByRealm[realm].clientDetailsByID[e.Session]; x.node == node && node != 0 {
		delete(d.sessionsByRealm[realm].clientDetailsByID, e.Session)
	}
}

// forgetClientDetails drops the remaining details of a node that is gone, including those of
// sessions that never became visible.
func (d *Directory) forgetClientDetails(node route.NodeSlot) {
	for realm := range d.sessionsByRealm {
		maps.DeleteFunc(d.sessionsByRealm[realm].clientDetailsByID, func(_ uint64, x clientDetails) bool {
			return x.node == node
		})
	}
}

// appendClientDetails appends the entries of a MessagePack dict to d. The values stay encoded, so
// the result can only be serialized as MessagePack.
func appendClientDetails(d codec.Dict, details string) codec.Dict {
	codec.EachDictEntry(wamp.MsgPack, wamp.UnsafeBytes(details), func(key string, value []byte) {
		d = append(d, codec.DictEntry{Key: key, Value: codec.EncodedValue(value)})
	})
	return d
}
