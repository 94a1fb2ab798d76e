//go:build !slim

package main

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"os"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
)

// repeatedFlag is a flag that may be given several times.
type repeatedFlag []string

func (f *repeatedFlag) String() string { return strings.Join(*f, ",") }
func (f *repeatedFlag) Set(s string) error {
	*f = append(*f, s)
	return nil
}

const defaultURL = "ws://127.0.0.1:8080/ws"

// dialFlags holds the connection and login flags of all commands that connect as a WAMP client.
type dialFlags struct {
	urls  repeatedFlag
	realm string
	proxy string

	authID, authMethod, secretFile, caFile string

	keepSubscriptions bool          // the value of the sub command's --keep flag
	failOverOnDrain   bool          // fail over to another node when the current one starts to drain
	silenceTimeout    time.Duration // the value of --silence-timeout, a flag of the commands that stay connected

	notify func(client.Notice) // receives the client's notices; may be nil
}

func (d *dialFlags) addFlags(fs *flag.FlagSet) {
	fs.Var(&d.urls, "url", "`URL` of a node: ws, wss, rs (RawSocket), rss, quic or unix; repeat it to add failover "+
		"nodes\n(default "+defaultURL+")")
	fs.StringVar(&d.realm, "realm", client.DefaultRealm, "`REALM` to join")
	d.addLoginFlags(fs)
}

// addLoginFlags adds the flags that select neither the nodes nor the realm.
func (d *dialFlags) addLoginFlags(fs *flag.FlagSet) {
	fs.StringVar(&d.authID, "authid", "", "`NAME` to authenticate as; requires a secret")
	fs.StringVar(&d.authMethod, "authmethod", auth.MethodScramShort,
		"authentication `METHOD`: ticket, wampcra, scram or cryptosign")
	fs.StringVar(&d.secretFile, "secret-file", "",
		"`FILE` with the ticket, secret, password or hex-encoded private key\n"+
			"(default: the environment variable "+secretEnvVar+")")
	fs.StringVar(&d.caFile, "ca", "",
		"PEM `FILE` with the CA certificates that verify wss and rss nodes\n(default: the system trust store)")
	addProxyFlag(fs, &d.proxy)
}

// addLongRunningFlags is like addFlags, with the additional flags of the commands that stay
// connected.
func (d *dialFlags) addLongRunningFlags(fs *flag.FlagSet) {
	d.addFlags(fs)
	d.addSilenceFlag(fs)
}

func (d *dialFlags) addSilenceFlag(fs *flag.FlagSet) {
	fs.DurationVar(&d.silenceTimeout, "silence-timeout", client.DefaultSilenceTimeout,
		"disconnect from a node that sends nothing for this `TIME`")
}

// loadRootCAs reads the CA certificates that verify the nodes from a file.
func loadRootCAs(file string) (*x509.CertPool, error) {
	pool, _, err := config.ReadCertificates(file)
	if err != nil {
		return nil, usageErrorf("--ca: %v", err)
	}
	return pool, nil
}

// secretEnvVar is the environment variable that holds the secret if there is no --secret-file. No
// flag takes the secret itself, because every user of a machine can see a command line.
const secretEnvVar = "KLEEBLATT_SECRET"

func (d *dialFlags) clientConfig() (client.Config, error) {
	urls := []string(d.urls)
	if len(urls) == 0 {
		urls = []string{defaultURL}
	}

	for _, u := range urls {
		if err := client.CheckURL(u); err != nil {
			return client.Config{}, usageErrorf("%v", err)
		}
	}

	if _, err := client.ParseProxy(d.proxy); err != nil {
		return client.Config{}, usageErrorf("--proxy: %v", err)
	}

	c := client.Config{
		Proxy:          d.proxy,
		URLs:           urls,
		Realm:          d.realm,
		Agent:          "kleeblatt-" + node.Version,
		MoveOnDrain:    d.keepSubscriptions || d.failOverOnDrain,
		SilenceTimeout: d.silenceTimeout,
	}
	c.Notify = d.notify

	if d.caFile != "" {
		pool, err := loadRootCAs(d.caFile)
		if err != nil {
			return c, err
		}
		c.TLS = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	}

	secret := os.Getenv(secretEnvVar)
	if d.secretFile != "" {
		var err error
		secret, err = config.ReadSecret(d.secretFile)
		if err != nil {
			return c, err
		}
	}

	needsAuthID := d.authMethod != auth.MethodCryptosign && d.authMethod != auth.MethodTicket
	switch {
	case d.authID == "" && (d.secretFile == "" || needsAuthID):
		return c, nil
	case secret == "":
		return c, usageErrorf("--authid requires a secret: use --secret-file FILE or set %s", secretEnvVar)
	}

	c.Credentials = &auth.Credentials{Method: d.authMethod, AuthID: d.authID, Secret: auth.Secret(secret)}
	_, err := c.Credentials.HelloExtra(func() uint64 { return 0 }) // report an invalid method or key before dialing
	return c, err
}
