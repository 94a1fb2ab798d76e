package admin

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// A node has a Unix socket for commands of its own user. It lies in a folder where commands look for it by
// themselves.

const (
	// runFolder is made by systemd, for the node's user (RuntimeDirectory=kleeblatt).
	runFolder = "/run/kleeblatt"
	// imageFolder is the data directory of a node in a container, which has no other folder to write in.
	imageFolder = "/data"

	socketPrefix, socketSuffix = "kleeblatt-", ".sock" // around the node's name
)

// StartSocket serves what operators ask for on the socket of a node's own user. Nobody has to show a token
// there. data is the node's data directory, "" for none: the place of the socket where no better one is.
func StartSocket(cfg Config, node, data string) (*Server, error) {
	cfg.Guarded = false // other machines do not reach it
	err := errors.New("no directory is available for the socket")
	for _, folder := range socketFolders(data, true) {
		var ln net.Listener
		if ln, err = listenIn(folder, node); err == nil {
			h := newHandler(&cfg)
			h.own = true
			return serve(ln, nil, h.routes(), h.log), nil
		}
	}
	return nil, err
}

// SocketFolders are where commands look for nodes on this machine, in this order.
func SocketFolders() []string { return socketFolders(imageFolder, false) }

// Sockets are those of nodes that run on this machine, by the nodes' names: all that this user may command, or
// those of other users where there is none.
func Sockets(folders []string) map[string]string {
	own, foreign := map[string]string{}, map[string]string{}
	for _, folder := range folders {
		paths, _ := filepath.Glob(filepath.Join(folder, socketPrefix+"*"+socketSuffix))
		for _, path := range paths {
			there, mine := listens(path)
			if !there {
				continue
			}
			to := foreign
			if mine {
				to = own
			}
			name := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(path), socketPrefix), socketSuffix)
			if to[name] == "" {
				to[name] = path
			}
		}
	}
	if len(own) > 0 {
		return own
	}
	return foreign
}

// socket is a listener that has a file.
type socket struct {
	*net.UnixListener
	path string
}

func (s *socket) Addr() net.Addr { return &net.UnixAddr{Name: s.path, Net: "unix"} }

func (s *socket) Close() error {
	os.Remove(s.path)
	return s.UnixListener.Close()
}

// listenIn opens a node's socket in a folder. It gets its rights where nobody else can reach it, and then takes
// its place, also that of a socket which a killed process has left.
func listenIn(folder, node string) (net.Listener, error) {
	path := filepath.Join(folder, socketPrefix+node+socketSuffix)
	if there, _ := listens(path); there {
		return nil, fmt.Errorf("another process is listening on %s", path)
	}
	hidden, err := os.MkdirTemp(folder, "")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(hidden)
	first := filepath.Join(hidden, "s")
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: first, Net: "unix"})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false)
	if err = os.Chmod(first, 0o600); err == nil {
		err = os.Rename(first, path)
	}
	if err != nil {
		ln.Close()
		return nil, err
	}
	return &socket{ln, path}, nil
}

// listens says whether a process listens at the socket, and whether it talks to this user.
func listens(path string) (there, mine bool) {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err == nil {
		c.Close()
	}
	foreign := errors.Is(err, os.ErrPermission)
	return err == nil || os.IsTimeout(err) || foreign, !foreign
}
