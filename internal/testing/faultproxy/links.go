package faultproxy

import (
	"encoding/binary"
	"errors"
	"io"

	"kleeblatt/transport/link"
)

// ReadLinkDialer returns the name of a node from the hello of its link connection. Pass it to New.
func ReadLinkDialer(r io.Reader) (string, error) {
	var size uint32
	binary.Read(r, binary.BigEndian, &size) // after an error, the hello is empty
	hello, _ := io.ReadAll(io.LimitReader(r, int64(min(size, 64<<10))))
	if dialer, _, ok := link.ParseHello(hello); ok {
		return dialer, nil
	}
	return "", errors.New("the connection does not begin with a hello")
}
