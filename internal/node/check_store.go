package node

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/store/boltstore"
	"kleeblatt/internal/store/datadir"
)

// This file refuses the configurations with which a node would serve its durable realms without
// their data, or without storing them. A start, a reload and "kleeblatt check" share the errors.

var (
	errIdentityChanged = errors.New("the identity (identity_file, identity, or else the cluster key) has changed, " +
		"so the node would not start again with its histories, retained events and revocations. " +
		"Put the previous value back. To change only the key, set identity_file to a copy of the previous one. " +
		"To replace a lost or leaked identity, stop one node at a time, and move its store.db away")

	errStartedWithoutData = errors.New("a realm is durable, but the node was started without a data directory: " +
		"restart it")
)

// unwritableError adds the consequence to the error of a data directory or store.
func unwritableError(err error) error {
	return fmt.Errorf("%w. Otherwise a restart would lose all histories, retained events and revocations. "+
		"To keep them only in memory, set data: off", err)
}

// checkStoreFile returns an error if cfg has a durable realm, and the node's store is read-only or
// belongs to another identity.
func (n *Node) checkStoreFile(cfg *config.Config) error {
	if n.cfg.Data == "" || !config.HasDurableRealm(cfg.Realms) {
		return nil
	}

	if err := boltstore.CheckWritable(n.cfg.Data); err != nil {
		return unwritableError(err)
	}
	return boltstore.CheckIdentity(n.cfg.Data, clusterIDOf(cfg))
}

// checkDataDirectory returns an error if cfg has a durable realm, and the node could not write to
// its data directory at the start. A full disk is no error, because the node catches up when it has
// space.
func (n *Node) checkDataDirectory(cfg *config.Config) error {
	if err := n.dataDir.WriteError(); err != nil && config.HasDurableRealm(cfg.Realms) {
		return unwritableError(err)
	}
	return nil
}

// checkStorageReload refuses a reload with cfg if the next start would fail, or if the node cannot
// store the realms that would be in force.
func (n *Node) checkStorageReload(cfg *config.Config, inForce []config.Realm) error {
	if n.cfg.Data == "" && config.HasDurableRealm(inForce) {
		return errStartedWithoutData
	}
	if cfg.Data != n.cfg.Data {
		if _, err := CheckStore(cfg); err != nil {
			return err
		}
	}

	// The node keeps writing its store with the identity of its start. A store without an identity
	// is not bound to any.
	isInUse := config.HasDurableRealm(n.Realms())
	changesIdentity := len(n.cfg.Identity) > 0 && !bytes.Equal(cfg.Identity, n.cfg.Identity)
	if changesIdentity && (isInUse || config.HasDurableRealm(inForce)) {
		return errIdentityChanged
	}

	if isInUse {
		return nil // a disk that has failed since the start must not block a change of the logins
	}
	return cmp.Or(n.checkDataDirectory(cfg), n.checkStoreFile(cfg))
}

// CheckStore returns an error if the node could not read or write the store of its durable realms,
// or would refuse it. If the node seems to run as another user, this process cannot test the
// permissions, and returns at most a warning about them.
func CheckStore(cfg *config.Config) (warning string, err error) {
	if cfg.Data == "" || !config.HasDurableRealm(cfg.Realms) {
		return "", nil
	}
	if err := boltstore.CheckIdentity(cfg.Data, clusterIDOf(cfg)); err != nil {
		return "", err
	}

	nodeUser, exists := datadir.OwnerUserID(cfg.Data)
	// A directory of root usually results from a forgotten chown, so it does not identify the user.
	if exists && nodeUser != 0 && nodeUser != os.Getuid() {
		return checkStoreOfOtherUser(cfg.Data, nodeUser)
	}

	if err := boltstore.CheckReadable(cfg.Data); err != nil {
		return "", err
	}

	switch err := cmp.Or(datadir.CheckWritable(cfg.Data), boltstore.CheckWritable(cfg.Data)); {
	case err == nil:
		return "", nil
	case !exists: // the file may be for another machine, or a service manager may create the directory
		return fmt.Sprintf("as this user, the node would not start: %v", err), nil
	default:
		return "", unwritableError(err)
	}
}

func checkStoreOfOtherUser(dir string, nodeUser int) (warning string, err error) {
	err = boltstore.CheckReadable(dir)

	path := filepath.Join(dir, boltstore.FileName)
	if owner, isKnown := datadir.OwnerUserID(path); isKnown && owner != nodeUser {
		warning = fmt.Sprintf("%s belongs to user %d and its directory to user %d, "+
			"so the node may be unable to read it: chown -R %[3]d %s", path, owner, nodeUser, dir)
	} else if errors.Is(err, fs.ErrPermission) {
		warning = fmt.Sprintf("user %d has no permission to read %s: run check as the node's user, "+
			"and if that is this one, chown -R %[1]d %[3]s", os.Getuid(), path, dir)
	}

	if errors.Is(err, fs.ErrPermission) {
		return warning, nil
	}
	return warning, err
}
