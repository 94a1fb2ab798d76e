package swim

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"io"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/tinylib/msgp/msgp"
)

// memberlist exports no function that sends a ping over TCP, or that reads a member list without
// merging it. This file therefore encodes those requests. All releases respond to them, so the
// format cannot change:
//
//	stream:    label header | message
//	message:   type octet | MessagePack map
//	encrypted: type octet | length, 4 octets | version octet | nonce | message sealed with AES-GCM
//
// The encryption also authenticates the type octet, the length and the label.
const (
	messageTypePing      = 0
	messageTypeAck       = 2
	messageTypePushPull  = 6
	messageTypeEncrypted = 10

	encryptionVersion    = 1
	encryptedHeaderBytes = 5
	// maxPingResponseBytes limits what is read from an address at which any program may listen.
	maxPingResponseBytes = 1 << 10
)

// respondsOverTCP reports whether a node with this name and the cluster's key responds at addr.
func (s *Swim) respondsOverTCP(name string, addr netip.AddrPort) bool {
	request := msgp.AppendMapHeader([]byte{messageTypePing}, 1)
	request = msgp.AppendString(request, "Node")
	request = msgp.AppendString(request, name)

	// A node with another name sends no response.
	response, _ := s.requestOverTCP(addr, request, pingTimeout, maxPingResponseBytes)
	return len(response) > 0 && response[0] == messageTypeAck
}

// requestOverTCP sends a message and returns the response, or nil if that cannot be decrypted.
func (s *Swim) requestOverTCP(addr netip.AddrPort, request []byte, timeout time.Duration, limit int64) ([]byte, error) {
	if s.keyring != nil {
		request = sealMessage(s.keyring.GetPrimaryKey(), request)
	}

	deadline := time.Now().Add(timeout)
	conn, err := s.transport.DialAddressTimeout(memberlist.Address{Addr: addr.String()}, timeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	if err := memberlist.AddLabelHeaderToStream(conn, memberlistLabel); err != nil {
		return nil, err
	}
	if _, err := conn.Write(request); err != nil {
		return nil, err
	}

	// The peer closes the connection after its response.
	response, err := io.ReadAll(io.LimitReader(conn, limit))
	if s.keyring != nil {
		response = openMessage(s.keyring.GetKeys(), response)
	}
	return response, err
}

func sealMessage(key, message []byte) []byte {
	aead := newAEAD(key)
	header := binary.BigEndian.AppendUint32([]byte{messageTypeEncrypted}, uint32(1+aead.Overhead()+len(message)))
	sealed := aead.Seal(nil, nil, message, slices.Concat(header, []byte(memberlistLabel)))
	return slices.Concat(header, []byte{encryptionVersion}, sealed)
}

// openMessage returns the decrypted message, or nil if none of the keys has sealed it.
func openMessage(keys [][]byte, encrypted []byte) []byte {
	if len(encrypted) <= encryptedHeaderBytes || encrypted[encryptedHeaderBytes] != encryptionVersion {
		return nil
	}

	authenticated := slices.Concat(encrypted[:encryptedHeaderBytes], []byte(memberlistLabel))
	for _, key := range keys {
		message, err := newAEAD(key).Open(nil, nil, encrypted[encryptedHeaderBytes+1:], authenticated)
		if err == nil {
			return message
		}
	}
	return nil
}

// newAEAD returns AES-GCM with a random nonce that precedes the ciphertext. checkKeys has validated
// key.
func newAEAD(key []byte) cipher.AEAD {
	block, err := aes.NewCipher(key)
	if err != nil {
		panic("swim: " + err.Error())
	}

	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic("swim: " + err.Error())
	}
	return aead
}
