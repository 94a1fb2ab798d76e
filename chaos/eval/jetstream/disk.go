//go:build linux

package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"kleeblatt/internal/testing/child"
)

// disk is an ext4 file system with default options, on a loop device. Its image holds only what the
// kernel has written to the device, so a copy of the image is what a loss of power would leave: it
// lacks the page cache. The image is in memory, so that the syncs of many runs do not wait for each
// other.
type disk struct {
	mountPoint string
}

func (d disk) image() string { return filepath.Join(d.mountPoint+".device", "image") }

func (d disk) create() error {
	if err := child.Tool("mount", "--mkdir", "-t", "tmpfs", "none", filepath.Dir(d.image())); err != nil {
		return err
	}
	return d.format()
}

// format mounts an empty file system.
func (d disk) format() error {
	if err := child.Tool("mkfs.ext4", "-q", "-T", "default", "-N", "1024", "-E",
		"lazy_itable_init=0,lazy_journal_init=0", d.image(), "32M"); err != nil {
		return err
	}
	return d.mount()
}

func (d disk) mount() error { return child.Tool("mount", "-o", "loop", d.image(), d.mountPoint) }

// sync writes everything in the page cache to the device.
func (d disk) sync() error { return child.Tool("sync", "--file-system", d.mountPoint) }

// snapshot returns the content of the device at one moment. The kernel may be writing in the
// background, so it reads until two copies are equal.
func (d disk) snapshot() ([]byte, error) {
	var previous []byte
	for range 10 {
		current, err := os.ReadFile(d.image())
		if err != nil || bytes.Equal(current, previous) {
			return current, err
		}
		previous = current
	}
	return nil, errors.New("the disk image keeps changing although the node is stopped")
}

// restore replaces the device with a snapshot. Mounting it replays the journal, as after a loss of
// power.
func (d disk) restore(snapshot []byte) error {
	if err := d.remove(); err != nil {
		return err
	}
	if err := os.WriteFile(d.image(), snapshot, 0o600); err != nil {
		return err
	}
	return d.mount()
}

// replace swaps the device for an empty one.
func (d disk) replace() error {
	if err := d.remove(); err != nil {
		return err
	}
	return d.format()
}

// remove deletes the image, because a new file gets a new loop device even if the old one has not
// been released yet.
func (d disk) remove() error {
	if err := child.Tool("umount", d.mountPoint); err != nil {
		return err
	}
	return os.Remove(d.image())
}
