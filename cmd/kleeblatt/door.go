//go:build !slim

package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/admin"
	"kleeblatt/internal/config"
)

const (
	// answerTime is how long a node may take to answer: as long as it gives itself.
	answerTime = time.Minute
	// answerBytesMax bounds the answer: in /cluster 128 nodes take a few hundred bytes each.
	answerBytesMax = 4 << 20
)

// nodeFlags say which node an operator means, and prove that he is one.
type nodeFlags struct{ address, tokenFile, caFile string }

func (f *nodeFlags) add(fs *flag.FlagSet, usual string) {
	fs.StringVar(&f.address, "admin", usual, "`NODE` to ask: HOST:PORT or https://HOST:PORT of its admin address, or its name or socket "+
		"if it runs on this machine")
	fs.StringVar(&f.tokenFile, "token-file", "", "`FILE` with a token of the node's admin_token_file; of several, the first with full access is used")
	fs.StringVar(&f.caFile, "ca", "", "PEM `FILE` with the authorities that sign the node's certificate\n(default: the system's)")
}

// adminNode is a node as an operator reaches it.
type adminNode struct {
	url    string // without a path
	token  string
	client http.Client
}

// node finds the node. Nothing is sent yet.
func (f *nodeFlags) node() (*adminNode, error) {
	n := &adminNode{url: f.address}
	carrier := http.DefaultTransport.(*http.Transport).Clone()
	carrier.DisableKeepAlives = true
	n.client.Transport = carrier
	socket := ""
	switch {
	case !strings.ContainsAny(f.address, "/:"):
		var err error
		if socket, err = socketOf(f.address); err != nil {
			return nil, err
		}
	case strings.HasPrefix(f.address, "http://"), strings.HasPrefix(f.address, "https://"):
		n.url = strings.TrimRight(f.address, "/")
	case strings.Contains(f.address, "/"):
		socket = strings.TrimPrefix(f.address, "unix://")
	default:
		n.url = "http://" + f.address
	}
	if socket != "" {
		n.url, carrier.Proxy = "http://node", nil
		carrier.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}
		return n, nil
	}
	if f.caFile != "" {
		pool, err := roots(f.caFile)
		if err != nil {
			return nil, err
		}
		carrier.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	}
	return n, n.prove(f.tokenFile)
}

// prove reads the token. It is not sent where others could read it on its way.
func (n *adminNode) prove(file string) error {
	if file == "" {
		return nil
	}
	u, err := url.Parse(n.url)
	if err != nil {
		return usagef("--admin: %v", err)
	}
	ip, err := netip.ParseAddr(u.Hostname())
	if local := err == nil && ip.IsLoopback() || u.Hostname() == "localhost"; u.Scheme != "https" && !local {
		return usagef("others could read the token on its way to %s: write https://%[1]s", u.Host)
	}
	token, err := config.ReadToken(file)
	n.token = string(token)
	return err
}

// socketFolders are where nodes on this machine may be; tests have a folder of their own.
var socketFolders = admin.SocketFolders

// socketOf finds the socket of a node on this machine: of that name, or of the only one.
func socketOf(name string) (string, error) {
	sockets := admin.Sockets(socketFolders())
	names := slices.Sorted(maps.Keys(sockets))
	switch {
	case sockets[name] != "":
		return sockets[name], nil
	case name != "":
		return "", fmt.Errorf("no node of this user is called %s on this machine: there is %s", name, cmp.Or(strings.Join(names, ", "), "none"))
	case len(names) == 0:
		return "", errors.New("no node of this user runs on this machine: run this as the node's user, or say which one you mean by --admin")
	case len(names) > 1:
		return "", usagef("several nodes run on this machine: say which one you mean by --admin %s", strings.Join(names, ", or "))
	}
	return sockets[names[0]], nil
}

// ask sends a request. What the node declines is an error in its own words.
func (n *adminNode) ask(ctx context.Context, method, path string, query url.Values) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(n.url+path+"?"+query.Encode(), "?"), nil)
	if err != nil {
		return nil, err
	}
	if n.token != "" {
		request.Header.Set("Authorization", "Bearer "+n.token)
	}
	response, err := n.client.Do(request)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("the node belongs to another user: run this as that user, or as root: %w", err)
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, answerBytesMax))
	text := string(bytes.TrimSpace(body))
	switch {
	case err != nil || response.StatusCode == http.StatusOK:
		return body, err
	case response.StatusCode == http.StatusUnauthorized && n.token == "":
		return nil, errors.New("the node wants its token: give --token-file FILE")
	case response.StatusCode == http.StatusUnauthorized:
		return nil, errors.New("this is not the node's token: it has another one in admin_token_file")
	case response.StatusCode == http.StatusConflict:
		return nil, errors.New(text)
	}
	return nil, fmt.Errorf("%s: %s: %s", n.url, response.Status, text)
}
