package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/store/boltstore"
	"kleeblatt/internal/store/datadir"
)

// CheckStore returns an error if the store of the durable realms cannot be read. If the node seems
// to run as another user, this process cannot test the permissions, and returns at most a warning.
func CheckStore(cfg *config.Config) (warning string, err error) {
	if cfg.Data == "" || !slices.ContainsFunc(cfg.Realms, func(r config.Realm) bool { return r.Durable }) {
		return "", nil
	}

	err = boltstore.CheckReadable(cfg.Data)
	nodeUser, isKnown := datadir.OwnerUserID(cfg.Data)
	// A directory of root usually results from a forgotten chown, so it does not identify the user.
	if !isKnown || nodeUser == 0 || nodeUser == os.Getuid() {
		return "", err
	}

	path := filepath.Join(cfg.Data, boltstore.FileName)
	if owner, isKnown := datadir.OwnerUserID(path); isKnown && owner != nodeUser {
		warning = fmt.Sprintf("%s belongs to user %d and its directory to user %d, "+
			"so the node may be unable to read it: chown -R %[3]d %s", path, owner, nodeUser, cfg.Data)
	} else if errors.Is(err, fs.ErrPermission) {
		warning = fmt.Sprintf("user %d has no permission to read %s: run check as the node's user, "+
			"and if that is this one, chown -R %[1]d %[3]s", os.Getuid(), path, cfg.Data)
	}

	if errors.Is(err, fs.ErrPermission) {
		return warning, nil
	}
	return warning, err
}
