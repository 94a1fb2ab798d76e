//go:build !linux

package app

// traffic counts nothing, because the comparison runs only on Linux.
func (s *socket) traffic() (Traffic, error) { return Traffic{}, nil }
