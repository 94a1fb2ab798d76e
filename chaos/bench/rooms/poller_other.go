//go:build !linux

package rooms

import (
	"errors"
	"syscall"
)

type poller struct{}

func newPoller() (*poller, error) { return nil, errors.New("the rooms workload requires Linux") }

func (*poller) add(syscall.RawConn, int) error      { return errors.ErrUnsupported }
func (*poller) poll(bool, func(id int) error) error { return errors.ErrUnsupported }
func (*poller) close()                              {}
