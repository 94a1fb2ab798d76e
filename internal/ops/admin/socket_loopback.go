package admin

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// Where a Unix socket is not possible, a node listens on a loopback port instead. The socket's path
// is then a private file with one line: the port, the command's secret and the node's secret. Each
// connection starts with these secrets, so the node admits only those who can read the file, and a
// command notices if another program has taken the port of a killed node.

var errWrongSecret = errors.New("the other side does not know the secret of the socket file")

// A loopbackListener replaces a Unix socket. It removes its file when it is closed.
type loopbackListener struct {
	net.Listener
	path                      string
	commandSecret, nodeSecret string
}

// listenOnLoopback writes the socket file as tempPath, and moves it to path.
func listenOnLoopback(tempPath, path string) (net.Listener, error) {
	ln, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	l := &loopbackListener{Listener: ln, path: path, commandSecret: rand.Text(), nodeSecret: rand.Text()}
	err = os.WriteFile(tempPath, fmt.Appendln(nil, ln.Addr().(*net.TCPAddr).Port, l.commandSecret, l.nodeSecret), 0o600)
	if err == nil {
		err = moveIntoPlace(tempPath, path)
	}
	if err != nil {
		ln.Close()
		return nil, err
	}
	return l, nil
}

func (l *loopbackListener) Addr() net.Addr { return &net.UnixAddr{Name: l.path, Net: "unix"} }

func (l *loopbackListener) Close() error {
	os.Remove(l.path)
	return l.Listener.Close()
}

func (l *loopbackListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	return &guardedConn{Conn: c, handshake: sync.OnceValue(func() error {
		err := expectSecret(c, l.commandSecret)
		if err == nil {
			_, err = io.WriteString(c, l.nodeSecret)
		}
		if err != nil {
			c.Close()
		}
		return err
	})}, nil
}

// A guardedConn exchanges the secrets in its first Read, so that a silent client does not block
// Accept. The HTTP server's timeout for a request's header limits the wait.
type guardedConn struct {
	net.Conn
	handshake func() error
}

func (c *guardedConn) Read(p []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

func expectSecret(c net.Conn, secret string) error {
	got := make([]byte, len(secret))
	if _, err := io.ReadFull(c, got); err != nil {
		return err
	}
	if subtle.ConstantTimeCompare(got, []byte(secret)) != 1 {
		return errWrongSecret
	}
	return nil
}

// dialLoopback connects to the node that has written the socket file.
func dialLoopback(ctx context.Context, path string) (net.Conn, error) {
	line, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var port uint16
	var commandSecret, nodeSecret string
	if _, err := fmt.Sscanln(string(line), &port, &commandSecret, &nodeSecret); err != nil {
		return nil, fmt.Errorf("%s is not the socket of a node", path)
	}

	c, err := new(net.Dialer).DialContext(ctx, "tcp4", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, err
	}

	stop := context.AfterFunc(ctx, func() { c.SetDeadline(time.Now()) })
	_, err = io.WriteString(c, commandSecret)
	if err == nil {
		err = expectSecret(c, nodeSecret)
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}
